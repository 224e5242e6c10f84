# The deterministic core: state machines, replicas, groups and their host.
lignum_library(lignum_group
  SOURCES
    access/access_table.cc
    access/external_identity.cc
    access/principal.cc
    access/rate_limits.cc
    base/halted_error.cc
    base/pending_request_counts.cc
    base/state_machine.cc
    base/stream_validation.cc
    base/waiters.cc
    consumers/assignors.cc
    consumers/consumer_membership.cc
    consumers/coordinator.cc
    consumers/incremental_membership.cc
    group/compaction_queue.cc
    group/data/append_queue.cc
    group/data/appender.cc
    group/data/compaction/compaction_job.cc
    group/data/compaction/compactor.cc
    group/data/data_group.cc
    group/data/load_meter.cc
    group/data/read/closed_time_proposer.cc
    group/data/read/compacted_log_reader.cc
    group/data/read/long_polls.cc
    group/data/read/shard_change_notifier.cc
    group/data/read/shard_reader.cc
    group/data/read/shard_searcher.cc
    group/data/read/shard_store.cc
    group/data/read/tail_pacer.cc
    group/data/read/tier_reader.cc
    group/data/read/tier_search.cc
    group/data/retention/erase_admission.cc
    group/data/retention/evictor.cc
    group/data/retention/log_maintenance.cc
    group/data/retention/offload_lease.cc
    group/data/retention/retention_manager.cc
    group/data/retention/trimmer.cc
    group/data/shard_mover.cc
    group/data/tier_backup.cc
    group/disk_limit.cc
    group/footer_loader.cc
    group/group.cc
    group/group_backup_reader.cc
    group/host/cluster_bootstrap.cc
    group/host/data_directory.cc
    group/host/feature_level_gate.cc
    group/host/fitness_monitor.cc
    group/host/group_files.cc
    group/host/group_host.cc
    group/host/hosted_group.cc
    group/host/offline_quorum_recovery.cc
    group/host/quorum_recovery_report.cc
    group/host/replica_reconciler.cc
    group/membership_reconciler.cc
    group/meta/command_auditor.cc
    group/meta/meta_group.cc
    group/meta/producer_id_allocator.cc
    group/meta/replica_allocator.cc
    group/meta/size_retention_messenger.cc
    group/meta/stream_deleter.cc
    group/metadata_cache.cc
    group/replica_replies.cc
    group/router.cc
    group/size_retention_state.cc
    group/tier_cache.cc
    group/tier_usage.cc
    replica/append_time_clocks.cc
    replica/catch_up_reader.cc
    replica/disk_space_guard.cc
    replica/disk_watchdog.cc
    replica/fitness_judge.cc
    replica/follower_space.cc
    replica/housekeeper.cc
    replica/initial_state.cc
    replica/leadership.cc
    replica/log_writer.cc
    replica/node_fitness.cc
    replica/repair/log_repairer.cc
    replica/repair/log_scrubber.cc
    replica/repair/repair_source.cc
    replica/repair/snapshot_fetcher.cc
    replica/replica.cc
    replica/snapshot/checkpoints.cc
    replica/snapshot/snapshot_receiver.cc
    replica/snapshot/snapshot_sender.cc
    state/meta/audit_outbox.cc
    state/meta/cluster_map.cc
    state/meta/compaction_config.cc
    state/meta/document_table.cc
    state/meta/meta_records.cc
    state/meta/meta_state.cc
    state/meta/move_table.cc
    state/meta/placement.cc
    state/meta/rule_table.cc
    state/meta/shard_balance.cc
    state/meta/stream_config.cc
    state/meta/stream_deletion.cc
    state/meta/stream_growth.cc
    state/meta/stream_size_retention.cc
    state/meta/user_table.cc
    state/shard/append_admission.cc
    state/shard/compaction_state.cc
    state/shard/consumer_table.cc
    state/shard/dropped_shards.cc
    state/shard/producer_table.cc
    state/shard/record_age_tracker.cc
    state/shard/retention.cc
    state/shard/shard_layout.cc
    state/shard/shard_state.cc
    state/shard/shard_state_codec.cc
    state/shard/tier_table.cc
  PUBLIC lignum_client lignum_raft lignum_schema lignum_storage)

# What a node does with requests, without sockets or threads: the services, searches, Kafka's
# protocol, the formats of other log systems, alert rules and restores.
lignum_library(lignum_service KIND ${LIGNUM_WARM}
  SOURCES
    alerts/alert_templates.cc
    alerts/backtest.cc
    alerts/delivery_planner.cc
    alerts/evaluator.cc
    alerts/query_set.cc
    alerts/recent_events.cc
    alerts/redactor.cc
    alerts/rule_plan.cc
    alerts/rule_scanner.cc
    alerts/rule_state.cc
    alerts/rule_window.cc
    alerts/sample_lines.cc
    alerts/scan.cc
    alerts/scan_queue.cc
    alerts/series_search.cc
    alerts/state_budget.cc
    alerts/state_log.cc
    alerts/stream_coverage.cc
    audit/audit_copier.cc
    audit/audit_log.cc
    audit/change_details.cc
    backup/backup_tier_store.cc
    backup/restore.cc
    http/api/metrics_writer.cc
    http/elasticsearch/bulk_decoder.cc
    http/elasticsearch/setup_replies.cc
    http/ingest/push_batch.cc
    http/ingest/service_name.cc
    http/json_body.cc
    http/loki/push_decoder.cc
    http/loki/replies.cc
    http/otlp/otlp_logs.cc
    http/otlp/otlp_records.cc
    http/otlp/otlp_value.cc
    http/proto_reader.cc
    kafka/apis.cc
    kafka/consumer_protocol.cc
    kafka/consumers.cc
    kafka/fetch.cc
    kafka/kafka_session.cc
    kafka/list_offsets.cc
    kafka/log_dirs.cc
    kafka/login.cc
    kafka/metadata.cc
    kafka/produce.cc
    kafka/protocol/codec.cc
    kafka/request_context.cc
    kafka/topic_config.cc
    kafka/topic_pattern.cc
    kafka/topics.cc
    search/interval_sink.cc
    search/scan.cc
    service/added_shards.cc
    service/append.cc
    service/authorization.cc
    service/balancer.cc
    service/bulk.cc
    service/call.cc
    service/catch_up_monitor.cc
    service/cluster.cc
    service/consumers.cc
    service/cursor_commit.cc
    service/dispatch.cc
    service/document_json.cc
    service/document_requests.cc
    service/documents.cc
    service/forward.cc
    service/group_growth.cc
    service/load_measurement.cc
    service/node_handlers.cc
    service/node_ingest_rules.cc
    service/pending_limits.cc
    service/position_read.cc
    service/quota.cc
    service/read_replies.cc
    service/removal_monitor.cc
    service/search.cc
    service/shard_section_routing.cc
    service/shards.cc
    service/streams.cc
    service/users.cc
    settings/options.cc
    sso/claims.cc
    sso/jwt.cc
    syslog/connection_table.cc
    syslog/event_time.cc
    syslog/framer.cc
    syslog/message_decoder.cc
    syslog/message_parser.cc
    syslog/message_queue.cc
  PUBLIC lignum_group lignum_net
  PRIVATE OpenSSL::Crypto PkgConfig::CJOSE PkgConfig::RE2 PkgConfig::XXHASH)

# The logd process: its startup, threads and sockets, and its requests to other systems.
lignum_library(lignum_app KIND front_end
  SOURCES
    alerts/alert_service.cc
    alerts/cluster_records.cc
    alerts/cluster_store.cc
    alerts/erase_request.cc
    alerts/notification_format.cc
    alerts/rule_access.cc
    alerts/rule_json.cc
    alerts/rule_requests.cc
    app/app.cc
    app/front_ends.cc
    app/logd.cc
    app/peer_discovery.cc
    app/recover_command.cc
    app/service_handler.cc
    app/startup.cc
    backup/backup_schedule.cc
    backup/restore_command.cc
    http/api/admin_request.cc
    http/api/alerts.cc
    http/api/consumers.cc
    http/api/count_records.cc
    http/api/documents.cc
    http/api/json_record_input.cc
    http/api/metrics.cc
    http/api/nodes.cc
    http/api/pipeline_reader.cc
    http/api/read_records.cc
    http/api/sso_login.cc
    http/api/stream_list.cc
    http/api/streams.cc
    http/api/users.cc
    http/authenticator.cc
    http/authorized_client.cc
    http/connection.cc
    http/elasticsearch/elasticsearch_api.cc
    http/exchange.cc
    http/handler_context.cc
    http/http_server.cc
    http/http_service.cc
    http/ingest/push.cc
    http/ingest/request_appender.cc
    http/loki/labels_api.cc
    http/loki/loki_reader.cc
    http/loki/parameters.cc
    http/loki/query_api.cc
    http/loki/tail_api.cc
    http/parser_slots.cc
    http/push_handlers.cc
    http/query_watchdog.cc
    http/readiness.cc
    http/request.cc
    http/routes.cc
    http/startup_server.cc
    http/tenants.cc
    http/transport.cc
    http/ui/page.cc
    http/web_socket.cc
    peer/address_book.cc
    peer/clock_offset_monitor.cc
    peer/inbound_session.cc
    peer/join.cc
    peer/outbound_session.cc
    peer/peer_link.cc
    peer/peer_transport.cc
    process/access_log.cc
    process/asio_env.cc
    process/cpu_controller.cc
    process/cpu_limiter.cc
    process/credentials.cc
    process/logging.cc
    process/node_clock.cc
    process/outbound_http.cc
    process/resource_limits.cc
    process/supervisor_interface.cc
    process/work_pool.cc
    service/dead_shards.cc
    service/internal_client.cc
    settings/command_line.cc
    sso/oidc_client.cc
    sso/sso_service.cc
    syslog/message_writer.cc
    syslog/receiver_context.cc
    syslog/syslog_service.cc
    syslog/syslog_session.cc
    syslog/udp_receiver.cc
  PUBLIC lignum_service
  PRIVATE CLI11::CLI11 OpenSSL::Crypto PkgConfig::CURL PkgConfig::XXHASH tomlplusplus::tomlplusplus)
target_compile_definitions(lignum_app PRIVATE LIGNUM_VERSION="${LIGNUM_VERSION}")
# The WebSocket of Boost 1.83 (Debian 13) uses std::aligned_storage, which C++23 deprecates.
target_compile_options(lignum_app PRIVATE -Wno-deprecated-declarations)
file(GLOB page_files CONFIGURE_DEPENDS http/openapi.yaml http/ui/index.html http/ui/*/*)
set(page ${CMAKE_CURRENT_BINARY_DIR}/page.archive)
add_custom_command(OUTPUT ${page}
  COMMAND ${CMAKE_COMMAND} -DOUTPUT=${page} -P ${CMAKE_CURRENT_SOURCE_DIR}/http/ui/build_page.cmake
  DEPENDS http/ui/build_page.cmake ${page_files}
  VERBATIM)
# ccache would not notice that the embedded file has changed.
add_library(lignum_page OBJECT http/ui/page_archive.cc)
set_target_properties(lignum_page PROPERTIES CXX_COMPILER_LAUNCHER "")
target_compile_definitions(lignum_page PRIVATE LIGNUM_PAGE="${page}")
set_source_files_properties(http/ui/page_archive.cc PROPERTIES OBJECT_DEPENDS ${page})
target_sources(lignum_app PRIVATE $<TARGET_OBJECTS:lignum_page>)

add_executable(logd main.cc)
target_link_libraries(logd PRIVATE lignum_app)
lignum_compile_as(logd front_end)
install(TARGETS logd RUNTIME DESTINATION bin)
