lignum_test(cli_tests LIBRARIES lignum_cli CLI11::CLI11)
lignum_test_sources(cli_tests
  SOURCES
    apply/apply_test.cc
    command_line_test.cc
    command_tree_test.cc
    commands/cluster_view_test.cc
    commands/shard_comparison_test.cc
    config/cluster_access_test.cc
    config/contexts_test.cc
    fake_client.cc
    input/ingest_rules_test.cc
    input/mask_test.cc
    input/multiline_test.cc
    input/record_builder_test.cc
    input/record_parser_test.cc
    output/record_printer_test.cc
    output/text_test.cc)
lignum_test_sources(cli_tests LABELS threads
  SOURCES
    agent/agent_rules_test.cc
    agent/followed_file_set_test.cc
    agent/followed_file_test.cc
    agent/kubernetes_namespace_test.cc
    agent/split_lines_test.cc
    bench/bench_test.cc
    commands/append_test.cc
    commands/bench_test.cc
    commands/cluster_test.cc
    commands/cluster_verify_test.cc
    commands/completion_test.cc
    commands/consumers_test.cc
    commands/context_test.cc
    commands/erase_test.cc
    commands/nodes_test.cc
    commands/read_logql_test.cc
    commands/read_test.cc
    commands/search_test.cc
    commands/shards_test.cc
    commands/stat_test.cc
    commands/streams_test.cc
    commands/users_test.cc
    input/input_file_test.cc)

# This test intercepts system calls, so it needs a program of its own.
lignum_test(rotation_race_test
  SOURCES agent/rotation_race_test.cc LIBRARIES lignum_cli ZLIB::ZLIB LABELS slow)
target_link_options(rotation_race_test PRIVATE LINKER:--wrap=statx,--wrap=pread)
