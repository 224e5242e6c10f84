include(cpp_test.cmake)
include(python_test.cmake)

# The tidy tests only read source files, so sanitizers and coverage do not apply.
if(NOT LIGNUM_SANITIZE AND NOT LIGNUM_COVERAGE)
  set(on_sources tidy)
endif()
foreach(directory raft conformance support storage net server server/http server/kafka cli jepsen
    e2e compatibility bench ${on_sources} fuzz schedule)
  if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${directory}/CMakeLists.txt)
    add_subdirectory(${directory})
  endif()
endforeach()
