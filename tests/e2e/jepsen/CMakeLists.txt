# The jepsen program itself.
lignum_e2e_test(jepsen_cli_test.cc)
target_compile_definitions(jepsen_cli_test PRIVATE
  LIGNUM_BIN_DIR="${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")
add_dependencies(jepsen_cli_test jepsen)
lignum_e2e_test(jepsen_live_test.cc)
target_compile_definitions(jepsen_live_test PRIVATE LIGNUM_SOURCE_DIR="${PROJECT_SOURCE_DIR}")
add_dependencies(jepsen_live_test jepsen)
