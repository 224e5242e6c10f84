# End-to-end tests with real processes: they start build/PRESET/bin/logd and logctl.

# A GoogleTest program of one source file. It takes the further LIBRARIES and LABELS of lignum_test.
function(lignum_e2e_test source)
  cmake_path(GET source STEM name)
  lignum_test(${name} SOURCES ${source} LIBRARIES lignum_cluster_support LABELS e2e ${ARGN})
  add_dependencies(${name} logd logctl)
endfunction()

foreach(directory support agent alerts backup clients cluster documentation durability inputs jepsen
    process search security streams tier)
  add_subdirectory(${directory})
endforeach()

add_test(NAME demo COMMAND ${PROJECT_SOURCE_DIR}/tests/e2e/demo.sh
  ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} --fast WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})
add_test(NAME demo_keep COMMAND ${PROJECT_SOURCE_DIR}/tests/e2e/demo_keep_test.sh
  ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})
set_tests_properties(demo demo_keep PROPERTIES LABELS e2e TIMEOUT 400)
