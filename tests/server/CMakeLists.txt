lignum_test(server_options_tests SOURCES options_tests.cc LIBRARIES lignum_edges LABELS server)
lignum_test(server_logging_tests SOURCES logging_tests.cc LIBRARIES lignum_edges LABELS server)
lignum_test(limits_tests SOURCES limits_tests.cc LIBRARIES lignum_edges lignum_state LABELS server)
lignum_test(server_replica_tests
  SOURCES
    catch_up_tests.cc
    disk_watch_tests.cc
    repair_image_fetch_tests.cc
    transfer_pace_tests.cc
  APART replica_tests.cc
  LIBRARIES lignum_group lignum_sim LABELS server)
lignum_test(server_peer_tests
  SOURCES clock_watch_tests.cc member_keeper_tests.cc peer_link_tests.cc peer_tests.cc
  LIBRARIES lignum_peers lignum_raw_client lignum_formats lignum_sim LABELS unit)
lignum_test(server_node_tests
  SOURCES access_tests.cc bulk_tests.cc count_read_tests.cc front_door_tests.cc listing_tests.cc node_tests.cc query_read_tests.cc token_tests.cc
          users_tests.cc watch_tests.cc
  LIBRARIES lignum_service lignum_client lignum_query lignum_sim LABELS server)
lignum_test(server_cluster_tests
  SOURCES address_tests.cc age_tests.cc cluster_random_tests.cc user_cluster_tests.cc
  APART clock_tests.cc cluster_tests.cc full_disks_tests.cc leader_spread_tests.cc
    lost_quorum_tests.cc placer_tests.cc stuck_disk_tests.cc
  LIBRARIES lignum_service lignum_client lignum_sim lignum_peer LABELS server proof)
lignum_test(server_move_tests
  SOURCES move_tests.cc LIBRARIES lignum_service lignum_client lignum_sim lignum_peer LABELS server)
lignum_test(server_balancer_tests
  SOURCES balancer_tests.cc
  LIBRARIES lignum_service lignum_client lignum_sim lignum_peer LABELS server)
lignum_test(server_snapshot_tests
  SOURCES snapshot_tests.cc LIBRARIES lignum_service lignum_sim lignum_peer LABELS server proof)
lignum_test(server_repair_tests
  SOURCES repair_tests.cc repair_trouble_tests.cc
  LIBRARIES lignum_service lignum_sim lignum_peer LABELS server proof)
lignum_test(server_app_tests
  SOURCES app_tests.cc backup_schedule_tests.cc memory_plan_tests.cc node_storage_tests.cc recover_command_tests.cc
  LIBRARIES lignum_app lignum_backup_edges lignum_client lignum_raw_client
  LABELS server threads)
lignum_test(server_work_pool_tests
  SOURCES inner_client_tests.cc work_pool_tests.cc
  LIBRARIES lignum_app lignum_client LABELS server threads)
lignum_test(server_backup_tests
  SOURCES backup_tests.cc restore_tests.cc
  LIBRARIES lignum_service lignum_sim lignum_peer lignum_restore lignum_backup_edges lignum_app lignum_text
    lignum_kafka
  LABELS server proof)
lignum_test(server_crash_tests
  SOURCES crash_tests.cc LIBRARIES lignum_service lignum_sim LABELS server proof)

lignum_test(server_state_tests
  SOURCES
    admission_tests.cc
    append_ages_tests.cc
    balance_tests.cc
    meta_state_tests.cc
    producer_table_tests.cc
    replica_placement_tests.cc
    retention_tests.cc
    user_book_tests.cc
  APART eviction_tests.cc shard_state_tests.cc state_random_tests.cc
  LIBRARIES lignum_state LABELS "unit;proof")

lignum_test(server_search_tests
  SOURCES search_tests.cc LIBRARIES lignum_search lignum_sim fmt::fmt LABELS "unit;proof")
lignum_test(server_space_tests
  SOURCES shortage_tests.cc size_tests.cc
  APART space_tests.cc
  LIBRARIES lignum_service lignum_sim
  LABELS server)
lignum_test(server_disk_tests
  SOURCES checkpoint_backlog_tests.cc damage_tests.cc evidence_tests.cc
          read_gap_tests.cc
  APART disk_fault_tests.cc rollback_tests.cc
  LIBRARIES lignum_service lignum_sim
  LABELS server proof)
