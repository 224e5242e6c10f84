# The tests of server/ are three programs, so that each fits into the memory of one compiler.

# Groups, replicas and backups, mostly in simulated clusters.
lignum_test(server_group_tests LIBRARIES lignum_app lignum_sim)
lignum_test_sources(server_group_tests
  SOURCES
    group/append_queue_test.cc
    group/cluster_bootstrap_test.cc
    group/compacted_log_reader_test.cc
    group/compactor_test.cc
    group/disk_limit_test.cc
    group/erase_test.cc
    group/eviction_test.cc
    group/feature_level_test.cc
    group/membership_reconciler_test.cc
    group/move_test.cc
    group/offload_test.cc
    group/resource_exhaustion_test.cc
    group/shard_matrix_test.cc
    group/size_retention_test.cc
    group/space_reclamation_test.cc
    group/tier_read_test.cc
    group/undo_test.cc
    replica/catch_up_reader_test.cc
    replica/disk_watchdog_test.cc
    replica/fitness_judge_test.cc
    replica/replica_test.cc
    replica/snapshot_fetcher_test.cc
    replica/snapshot_throttle_test.cc)
lignum_test_sources(server_group_tests LABELS stress
  SOURCES
    backup/backup_test.cc
    backup/publish_test.cc
    backup/restore_test.cc
    group/address_test.cc
    group/age_retention_test.cc
    group/clock_skew_test.cc
    group/cluster_random_test.cc
    group/cluster_test.cc
    group/corruption_test.cc
    group/crash_test.cc
    group/disk_fault_test.cc
    group/full_disks_test.cc
    group/leader_spread_test.cc
    group/lost_quorum_test.cc
    group/replica_allocator_test.cc
    group/rollback_test.cc
    group/tier_search_test.cc
    group/truncated_log_test.cc
    replica/checkpoint_backlog_test.cc
    replica/repair_fault_test.cc
    replica/repair_test.cc
    replica/snapshot_test.cc
    replica/stuck_disk_test.cc
    replica/unfit_leader_test.cc)
lignum_test_sources(server_group_tests LABELS threads
  SOURCES
    backup/backup_schedule_test.cc)

# State machines and services.
lignum_test(server_service_tests LIBRARIES lignum_app lignum_sim)
lignum_test_sources(server_service_tests
  SOURCES
    access/quota_test.cc
    access/token_test.cc
    alerts/delivery_test.cc
    alerts/evaluator_random_test.cc
    alerts/evaluator_test.cc
    alerts/interval_sink_test.cc
    alerts/missed_records_test.cc
    alerts/notification_test.cc
    alerts/owner_limits_test.cc
    alerts/redactor_test.cc
    alerts/scan_queue_test.cc
    alerts/state_budget_test.cc
    service/authorization_test.cc
    service/balancer_test.cc
    service/bulk_test.cc
    service/catch_up_monitor_test.cc
    service/count_read_test.cc
    service/documents_test.cc
    service/listing_test.cc
    service/node_test.cc
    service/operation_test.cc
    service/query_read_test.cc
    service/redirect_test.cc
    service/request_accounting_test.cc
    service/request_validation_test.cc
    service/stream_setting_table_test.cc
    service/tail_pacing_test.cc
    service/users_test.cc
    service/watch_test.cc
    sso/claims_test.cc
    sso/jwt_test.cc
    state/compaction_test.cc)
lignum_test_sources(server_service_tests LABELS stress
  SOURCES
    consumers/assignors_test.cc
    consumers/consumer_membership_random_test.cc
    consumers/consumer_membership_test.cc
    consumers/incremental_membership_random_test.cc
    consumers/incremental_membership_test.cc
    search/scan_test.cc
    search/search_test.cc
    service/read_gap_test.cc
    service/user_cluster_test.cc
    state/append_admission_test.cc
    state/audit_outbox_test.cc
    state/consumer_table_test.cc
    state/meta_state_test.cc
    state/producer_eviction_test.cc
    state/producer_table_test.cc
    state/record_age_tracker_test.cc
    state/replica_placement_test.cc
    state/retention_test.cc
    state/shard_balance_test.cc
    state/shard_layout_test.cc
    state/shard_state_test.cc
    state/state_random_test.cc
    state/tier_table_test.cc
    state/user_table_test.cc)
target_compile_definitions(server_service_tests PRIVATE
  LIGNUM_OPERATIONS_FILE="${CMAKE_CURRENT_SOURCE_DIR}/service/operations.txt")

# The process and its front ends. The directories http and kafka add their sources.
lignum_test(server_app_tests LIBRARIES lignum_app lignum_raw_client lignum_sim)
lignum_test_sources(server_app_tests
  SOURCES
    peer/clock_offset_monitor_test.cc
    peer/peer_link_test.cc
    peer/peer_test.cc
    process/logging_test.cc
    process/node_clock_test.cc
    process/outbound_test.cc
    settings/options_test.cc)
lignum_test_sources(server_app_tests LABELS threads
  SOURCES
    app/app_test.cc
    app/join_test.cc
    app/node_storage_test.cc
    app/recover_command_test.cc
    process/asio_env_test.cc
    process/cpu_limiter_test.cc
    process/internal_client_test.cc
    process/memory_plan_test.cc
    process/work_pool_test.cc
    syslog/connection_table_test.cc
    syslog/framer_test.cc
    syslog/message_parser_test.cc
    syslog/message_queue_test.cc)

# The static programs are never built with a sanitizer.
if(NOT LIGNUM_SANITIZE)
  lignum_test(static_runtime_tests
    SOURCES deploy/static_runtime_test.cc LIBRARIES lignum_static_runtime)
endif()
