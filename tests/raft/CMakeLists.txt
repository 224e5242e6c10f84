lignum_test(raft_tests LIBRARIES lignum_raft Boost::json)
lignum_test_sources(raft_tests
  SOURCES
    model_cluster.cc)
lignum_test_sources(raft_tests LABELS stress
  SOURCES
    base/fatal_message_test.cc
    base/function_test.cc
    base/random_test.cc
    cluster_random_test.cc
    config_history_test.cc
    core_random_test.cc
    core_test.cc
    inflights_test.cc
    log_view_test.cc
    membership_codec_test.cc
    membership_test.cc
    options_test.cc
    priority_test.cc
    progress_random_test.cc
    progress_test.cc
    quorum_loss_recovery_test.cc
    quorum_test.cc
    reconfiguration_test.cc
    ring_buffer_test.cc
    script_test.cc
    snapshot_transfer_test.cc
    topology_test.cc
    write_tracker_test.cc)
target_compile_definitions(raft_tests PRIVATE
  LIGNUM_SCRIPT_DIR="${CMAKE_CURRENT_SOURCE_DIR}/scripts")
