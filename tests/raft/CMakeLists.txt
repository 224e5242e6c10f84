lignum_test(raft_tests
  SOURCES cluster_random_test.cc config_history_test.cc core_test.cc base/fatal_message_test.cc
    log_view_test.cc model_cluster.cc options_test.cc priority_test.cc progress_test.cc
    quorum_test.cc base/random_test.cc reconfiguration_test.cc quorum_loss_recovery_test.cc
    ring_buffer_test.cc snapshot_transfer_test.cc core_random_test.cc inflights_test.cc
    membership_codec_test.cc membership_test.cc progress_random_test.cc topology_test.cc
    write_tracker_test.cc
  LIBRARIES lignum_raft
  LABELS "unit;stress")

lignum_test(script_tests
  SOURCES script_test.cc
  LIBRARIES lignum_world LABELS "unit;stress")
target_compile_definitions(script_tests PRIVATE
  LIGNUM_SCRIPT_DIR="${CMAKE_CURRENT_SOURCE_DIR}/scripts")
