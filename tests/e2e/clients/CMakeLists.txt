# logctl and the client library.
lignum_test_sources(e2e_tests
  SOURCES
    append_pipe_test.cc
    cli_test.cc
    consumer_cursor_test.cc
    logger_test.cc
    many_streams_test.cc)

lignum_python_test(group_reader_% EACH Resuming ManyStreams Permissions KafkaClients Kills Outage)
lignum_python_test(subcommands TIMEOUT 180)
