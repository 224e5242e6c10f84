# logctl and the client library.
lignum_e2e_test(append_pipe_test.cc)
target_compile_definitions(append_pipe_test PRIVATE
  LIGNUM_BIN_DIR="${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")
lignum_e2e_test(cli_test.cc LIBRARIES fmt::fmt)
target_compile_definitions(cli_test PRIVATE LIGNUM_BIN_DIR="${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")
add_dependencies(cli_test cli_command_tests)
lignum_e2e_test(consumer_cursor_test.cc)
lignum_e2e_test(logger_test.cc)
lignum_e2e_test(many_streams_test.cc LIBRARIES lignum_raw_peer)

lignum_python_test(group_reader_% EACH Resuming ManyStreams Permissions KafkaClients Kills Outage)
lignum_python_test(subcommands TIMEOUT 180)
