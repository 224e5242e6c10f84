lignum_test(cli_tests
  SOURCES
    cluster_access_tests.cc
    cluster_changes_tests.cc
    command_line_tests.cc
    contexts_tests.cc
    input_tests.cc
    join_tests.cc
    printer_tests.cc
    shard_comparison_tests.cc
  APART cluster_view_tests.cc intake_tests.cc text_tests.cc
  LIBRARIES lignum_cli LABELS unit)

lignum_test(cli_verb_tests
  SOURCES bench_tests.cc consumer_tests.cc fake_client.cc follow_line_tests.cc follow_tests.cc
    input_file_tests.cc replica_check_tests.cc search_tests.cc user_tests.cc verb_tests.cc
  LIBRARIES lignum_cli lignum_bench LABELS unit threads)
