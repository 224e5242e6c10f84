# End-to-end tests with real processes: they start build/PRESET/bin/logd and logctl.

# The tests in C++. Each subdirectory adds its sources.
lignum_test(e2e_tests LIBRARIES lignum_net lignum_processes LABELS e2e)
target_compile_definitions(e2e_tests PRIVATE
  LIGNUM_BACKUPS_DIR="${CMAKE_CURRENT_SOURCE_DIR}/backup/backups"
  LIGNUM_BIN_DIR="${CMAKE_RUNTIME_OUTPUT_DIRECTORY}" LIGNUM_SOURCE_DIR="${PROJECT_SOURCE_DIR}")
add_dependencies(e2e_tests cli_tests jepsen logctl logd)

foreach(directory support agent alerts backup clients cluster documentation durability inputs jepsen
    process search security streams tier)
  add_subdirectory(${directory})
endforeach()

add_test(NAME demo COMMAND ${PROJECT_SOURCE_DIR}/tests/e2e/demo.sh
  ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} --fast WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})
add_test(NAME demo_keep COMMAND ${PROJECT_SOURCE_DIR}/tests/e2e/demo_keep_test.sh
  ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})
set_tests_properties(demo demo_keep PROPERTIES LABELS e2e TIMEOUT 400)
