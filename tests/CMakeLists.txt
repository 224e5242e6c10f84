# What reads nothing but the sources has nothing to show to a sanitizer.
if(NOT LIGNUM_SANITIZE AND NOT LIGNUM_COVERAGE)
  set(on_sources tidy)
endif()
foreach(floor raft conformance support script storage net server http kafka cli jepsen sim cluster ${on_sources} fuzz)
  # Their unit tests also get the label "core": they need half of the compiling that all need.
  string(REGEX MATCH "^(raft|conformance|script|storage|net|server|kafka)$" lignum_core_floor ${floor})
  if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${floor}/CMakeLists.txt)
    add_subdirectory(${floor})
  endif()
endforeach()
