lignum_test(raft_tests
  SOURCES cluster_random_tests.cc config_history_tests.cc core_tests.cc last_words_tests.cc log_view_tests.cc
          model_cluster.cc options_tests.cc priority_tests.cc progress_tests.cc
          quorum_tests.cc random_tests.cc reconfiguration_tests.cc recovery_tests.cc ring_tests.cc
          snapshot_transfer_tests.cc
  APART core_random_tests.cc inflights_tests.cc membership_codec_tests.cc membership_tests.cc
    progress_random_tests.cc topology_tests.cc write_tracker_tests.cc
  LIBRARIES lignum_raft LABELS "unit;proof")

# A microbenchmark, not a test.
find_package(benchmark QUIET)
if(benchmark_FOUND)
  add_executable(core_bench EXCLUDE_FROM_ALL core_bench.cc)
  target_link_libraries(core_bench PRIVATE lignum_raft benchmark::benchmark)
endif()
