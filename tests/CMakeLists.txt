# What reads nothing but the sources has nothing to show to a sanitizer.
if(NOT LIGNUM_SANITIZE AND NOT LIGNUM_COVERAGE)
  set(on_sources tidy)
endif()
foreach(directory raft conformance support storage net server server/http server/kafka cli jepsen
    e2e bench ${on_sources} fuzz)
  # Their unit tests also get the label "core": they need half of the compiling that all need.
  string(REGEX MATCH "^(raft|conformance|storage|net|server|server/kafka)$"
    lignum_core_floor ${directory})
  if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${directory}/CMakeLists.txt)
    add_subdirectory(${directory})
  endif()
endforeach()
