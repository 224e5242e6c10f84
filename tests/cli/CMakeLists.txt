lignum_test(cli_tests
  SOURCES
    config/cluster_access_test.cc
    commands/cluster_test.cc
    command_line_test.cc
    config/contexts_test.cc
    input/record_parser_test.cc
    input/multiline_test.cc
    output/record_printer_test.cc
    commands/shard_comparison_test.cc
  APART commands/cluster_view_test.cc input/record_builder_test.cc output/text_test.cc
  LIBRARIES lignum_cli LABELS unit)

lignum_test(cli_verb_tests
  SOURCES bench/bench_test.cc commands/consumers_test.cc fake_client.cc agent/followed_file_test.cc agent/file_set_test.cc
    input/input_file_test.cc commands/cluster_verify_test.cc commands/search_test.cc commands/users_test.cc commands/append_test.cc
  LIBRARIES lignum_cli lignum_bench LABELS unit threads)
