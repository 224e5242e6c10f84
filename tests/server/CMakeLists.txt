# Unit and simulated-cluster tests of server/.

lignum_test(server_options_tests
  SOURCES settings/options_test.cc
  LIBRARIES lignum_process
  LABELS server)
lignum_test(server_logging_tests
  SOURCES process/logging_test.cc
  LIBRARIES lignum_process
  LABELS server)
lignum_test(server_syslog_tests
  SOURCES syslog/connection_table_test.cc syslog/framer_test.cc syslog/message_parser_test.cc
    syslog/message_queue_test.cc
  LIBRARIES lignum_syslog_formats lignum_text fmt::fmt
  LABELS unit threads)
lignum_test(server_quota_tests
  SOURCES access/quota_test.cc
  LIBRARIES lignum_process lignum_state
  LABELS server)
lignum_test(server_replica_tests
  SOURCES
    replica/catch_up_reader_test.cc
    replica/disk_watchdog_test.cc
    replica/snapshot_fetcher_test.cc
    replica/snapshot_throttle_test.cc
    replica/replica_test.cc
    replica/fitness_judge_test.cc
  LIBRARIES lignum_service lignum_sim lignum_peer LABELS server)
lignum_test(server_peer_tests
  SOURCES peer/clock_offset_monitor_test.cc group/membership_reconciler_test.cc
    peer/peer_link_test.cc peer/peer_test.cc group/cluster_bootstrap_test.cc
    process/node_clock_test.cc
  LIBRARIES lignum_process lignum_peers lignum_raw_client lignum_formats lignum_sim
  LABELS unit)
lignum_test(server_node_tests
  SOURCES service/authorization_test.cc service/bulk_test.cc service/count_read_test.cc
    service/request_validation_test.cc service/listing_test.cc service/node_test.cc
    service/query_read_test.cc access/token_test.cc service/users_test.cc service/watch_test.cc
    service/catch_up_monitor_test.cc service/request_accounting_test.cc service/operation_test.cc
    service/tail_pacing_test.cc service/documents_test.cc service/stream_setting_table_test.cc
  LIBRARIES lignum_service lignum_client lignum_query lignum_sim
  LABELS server)
target_compile_definitions(server_node_tests PRIVATE
  LIGNUM_OPERATIONS_FILE="${CMAKE_CURRENT_SOURCE_DIR}/service/operations.txt")
lignum_test(server_cluster_tests
  SOURCES group/address_test.cc group/age_retention_test.cc group/cluster_random_test.cc
    service/user_cluster_test.cc group/clock_skew_test.cc group/cluster_test.cc
    group/full_disks_test.cc group/leader_spread_test.cc group/lost_quorum_test.cc
    group/replica_allocator_test.cc replica/stuck_disk_test.cc replica/unfit_leader_test.cc
  LIBRARIES lignum_service lignum_client lignum_sim lignum_peer
  LABELS server stress)
lignum_test(server_move_tests
  SOURCES group/feature_level_test.cc group/move_test.cc
  LIBRARIES lignum_service lignum_client lignum_sim lignum_peer
  LABELS server)
lignum_test(server_erase_tests
  SOURCES group/compactor_test.cc group/erase_test.cc
  LIBRARIES lignum_service lignum_client lignum_sim lignum_peer
  LABELS server)
lignum_test(server_tier_read_tests
  SOURCES group/tier_read_test.cc
  LIBRARIES lignum_service lignum_client lignum_restore lignum_sim
  LABELS server)
lignum_test(server_tier_search_tests
  SOURCES group/tier_search_test.cc
  LIBRARIES lignum_kafka lignum_client lignum_peer lignum_restore lignum_sim fmt::fmt
  LABELS server stress)
lignum_test(server_shard_matrix_tests
  SOURCES group/shard_matrix_test.cc
  LIBRARIES lignum_service lignum_client lignum_peer lignum_restore lignum_sim fmt::fmt
  LABELS server)
lignum_test(server_compaction_tests
  SOURCES state/compaction_test.cc group/append_queue_test.cc group/compacted_log_reader_test.cc
  LIBRARIES lignum_group
  LABELS unit)
lignum_test(server_eviction_tests
  SOURCES group/disk_limit_test.cc group/eviction_test.cc group/offload_test.cc group/undo_test.cc
  LIBRARIES lignum_service lignum_client lignum_sim lignum_peer
  LABELS server)
lignum_test(server_balancer_tests
  SOURCES service/balancer_test.cc service/redirect_test.cc
  LIBRARIES lignum_service lignum_client lignum_sim lignum_peer LABELS server)
lignum_test(server_snapshot_tests
  SOURCES replica/snapshot_test.cc
  LIBRARIES lignum_service lignum_sim lignum_peer
  LABELS server stress)
lignum_test(server_repair_tests
  SOURCES replica/repair_test.cc replica/repair_fault_test.cc
  LIBRARIES lignum_service lignum_sim lignum_peer LABELS server stress)
lignum_test(server_app_tests
  SOURCES app/app_test.cc backup/backup_schedule_test.cc process/memory_plan_test.cc
    app/join_test.cc app/node_storage_test.cc app/recover_command_test.cc
  LIBRARIES lignum_app lignum_backup_runner lignum_client lignum_raw_client
  LABELS server threads)
lignum_test(server_work_pool_tests
  SOURCES process/cpu_limiter_test.cc process/internal_client_test.cc process/work_pool_test.cc
    process/asio_env_test.cc
  LIBRARIES lignum_app lignum_client LABELS server threads)
lignum_test(server_backup_tests
  SOURCES backup/backup_test.cc backup/publish_test.cc backup/restore_test.cc
  LIBRARIES lignum_service lignum_sim lignum_peer lignum_restore lignum_backup_runner lignum_app
    lignum_text lignum_kafka
  LABELS server stress)
lignum_test(server_sso_tests
  SOURCES sso/claims_test.cc sso/jwt_test.cc
  LIBRARIES lignum_jwt
  LABELS unit)
lignum_test(server_crash_tests
  SOURCES group/crash_test.cc LIBRARIES lignum_service lignum_sim LABELS server stress)

lignum_test(server_state_tests
  SOURCES
    state/append_admission_test.cc
    state/audit_outbox_test.cc
    state/record_age_tracker_test.cc
    state/shard_balance_test.cc
    state/meta_state_test.cc
    state/producer_table_test.cc
    state/replica_placement_test.cc
    state/retention_test.cc
    state/user_table_test.cc
    state/producer_eviction_test.cc
    state/shard_layout_test.cc
    state/shard_state_test.cc
    state/state_random_test.cc
    state/tier_table_test.cc
  LIBRARIES lignum_state LABELS "unit;stress")

lignum_test(server_alerts_tests
  SOURCES alerts/evaluator_random_test.cc alerts/evaluator_test.cc
    alerts/delivery_test.cc alerts/interval_sink_test.cc alerts/missed_records_test.cc
    alerts/owner_limits_test.cc alerts/scan_queue_test.cc process/outbound_test.cc
    alerts/notification_test.cc alerts/redactor_test.cc alerts/state_budget_test.cc
  LIBRARIES lignum_alert_service lignum_alerts lignum_outbound Boost::json fmt::fmt LABELS unit)
lignum_test(server_consumer_tests
  SOURCES consumers/consumer_membership_random_test.cc consumers/consumer_membership_test.cc
    consumers/assignors_test.cc consumers/incremental_membership_random_test.cc
    consumers/incremental_membership_test.cc
    state/consumer_table_test.cc
  LIBRARIES lignum_group fmt::fmt LABELS unit stress)
lignum_test(server_search_tests
  SOURCES search/scan_test.cc search/search_test.cc
  LIBRARIES lignum_search lignum_sim fmt::fmt LABELS "unit;stress")
lignum_test(server_space_tests
  SOURCES group/resource_exhaustion_test.cc group/size_retention_test.cc
    group/space_reclamation_test.cc
  LIBRARIES lignum_service lignum_sim
  LABELS server)
lignum_test(server_disk_tests
  SOURCES replica/checkpoint_backlog_test.cc group/corruption_test.cc group/truncated_log_test.cc
    service/read_gap_test.cc group/disk_fault_test.cc group/rollback_test.cc
  LIBRARIES lignum_service lignum_sim
  LABELS server stress)

# The static programs are never built with a sanitizer.
if(NOT LIGNUM_SANITIZE)
  lignum_test(static_runtime_tests
    SOURCES deploy/static_runtime_test.cc LIBRARIES lignum_static_runtime LABELS unit)
endif()
