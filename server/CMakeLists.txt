# One library for each component of the server layer; sources are listed explicitly.

# The state machines: the shards of a data group, and the cluster metadata.
lignum_library(lignum_state
  SOURCES
    access/access_table.cc
    access/external_identity.cc
    access/principal.cc
    access/rate_limits.cc
    state/meta/audit_outbox.cc
    state/meta/cluster_map.cc
    state/meta/compaction_config.cc
    state/meta/document_table.cc
    state/meta/meta_records.cc
    state/meta/meta_state.cc
    state/meta/move_table.cc
    state/meta/stream_growth.cc
    state/meta/placement.cc
    state/meta/rule_table.cc
    state/meta/shard_balance.cc
    state/meta/stream_config.cc
    state/meta/stream_deletion.cc
    state/meta/stream_size_retention.cc
    base/stream_validation.cc
    state/meta/user_table.cc
    state/shard/append_admission.cc
    state/shard/compaction_state.cc
    state/shard/record_age_tracker.cc
    state/shard/consumer_table.cc
    state/shard/dropped_shards.cc
    state/shard/producer_table.cc
    state/shard/retention.cc
    state/shard/shard_layout.cc
    state/shard/shard_state_codec.cc
    state/shard/shard_state.cc
    state/shard/tier_table.cc
  PUBLIC lignum_base lignum_raft lignum_formats lignum_routing lignum_schema lignum_tls fmt::fmt
  PRIVATE lignum_text)

lignum_library(lignum_group
  SOURCES
    base/halted_error.cc
    base/pending_request_counts.cc
    base/state_machine.cc
    base/waiters.cc
    consumers/assignors.cc
    consumers/consumer_membership.cc
    consumers/coordinator.cc
    consumers/incremental_membership.cc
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
    group/compaction_queue.cc
    group/disk_limit.cc
    group/group.cc
    group/footer_loader.cc
    group/group_backup_reader.cc
    group/host/cluster_bootstrap.cc
    group/host/data_directory.cc
    group/host/feature_level_gate.cc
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
    replica/catch_up_reader.cc
    replica/append_time_clocks.cc
    replica/disk_space_guard.cc
    replica/disk_watchdog.cc
    replica/follower_space.cc
    replica/housekeeper.cc
    replica/initial_state.cc
    replica/leadership.cc
    replica/log_writer.cc
    replica/repair/log_repairer.cc
    replica/repair/log_scrubber.cc
    replica/repair/repair_source.cc
    replica/repair/snapshot_fetcher.cc
    replica/replica.cc
    replica/snapshot/checkpoints.cc
    replica/snapshot/snapshot_receiver.cc
    replica/snapshot/snapshot_sender.cc
    replica/node_fitness.cc
    replica/fitness_judge.cc
    group/host/fitness_monitor.cc
  PUBLIC lignum_state lignum_raft lignum_log lignum_files lignum_formats lignum_routing lignum_schema
    lignum_text lignum_wire lignum_wire_schema fmt::fmt)

# Queries and counts on the records of shards, using search indexes where they exist.
lignum_library(lignum_search
  SOURCES
    search/interval_sink.cc
    search/scan.cc
  PUBLIC lignum_log lignum_column_search lignum_pipeline lignum_query)

# Verifies JSON Web Tokens.
lignum_library(lignum_jwt FRONT_END
  SOURCES
    sso/claims.cc
    sso/jwt.cc
  PUBLIC lignum_state Boost::json
  PRIVATE lignum_text OpenSSL::Crypto PkgConfig::CJOSE)

# Decode, route, encode.
lignum_library(lignum_service
  SOURCES
    audit/audit_copier.cc
    audit/audit_log.cc
    audit/change_details.cc
    service/append.cc
    service/balancer.cc
    service/bulk.cc
    service/call.cc
    service/catch_up_monitor.cc
    service/removal_monitor.cc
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
    service/position_read.cc
    service/quota.cc
    service/read_replies.cc
    service/authorization.cc
    service/pending_limits.cc
    service/search.cc
    service/shard_section_routing.cc
    service/added_shards.cc
    service/shards.cc
    service/streams.cc
    service/users.cc
  PUBLIC lignum_group lignum_ingest lignum_search lignum_wire_schema
  PRIVATE lignum_audit_chain lignum_client lignum_cluster_view
    lignum_jwt lignum_logql lignum_text)

# Serves Kafka clients: their messages, and what these mean to the services.
lignum_library(lignum_kafka FRONT_END
  SOURCES
    kafka/apis.cc
    kafka/consumer_protocol.cc
    kafka/consumers.cc
    kafka/request_context.cc
    kafka/fetch.cc
    kafka/kafka_session.cc
    kafka/list_offsets.cc
    kafka/log_dirs.cc
    kafka/login.cc
    kafka/metadata.cc
    kafka/produce.cc
    kafka/protocol/codec.cc
    kafka/topic_config.cc
    kafka/topic_pattern.cc
    kafka/topics.cc
  PUBLIC lignum_service lignum_wire
  PRIVATE lignum_client lignum_options lignum_query PkgConfig::RE2)

# Requests and replies of other log systems, for the HTTP interface.
lignum_library(lignum_http_formats
  SOURCES
    http/api/metrics_writer.cc
    http/elasticsearch/bulk_decoder.cc
    http/json_body.cc
    http/otlp/otlp_logs.cc
    http/otlp/otlp_records.cc
    http/ingest/push_batch.cc
    http/ingest/service_name.cc
    http/proto_reader.cc
    http/loki/push_decoder.cc
    http/loki/replies.cc
    http/otlp/otlp_value.cc
    http/elasticsearch/setup_replies.cc
  PUBLIC lignum_client lignum_formats lignum_logql lignum_wire Boost::json
  PRIVATE lignum_ingest lignum_query lignum_parse lignum_state lignum_text
          protobuf::libprotobuf-lite fmt::fmt PkgConfig::RE2 PkgConfig::XXHASH)

# The parts of the syslog input that do no I/O: framing, formats and the shares of senders.
lignum_library(lignum_syslog_formats
  SOURCES
    syslog/connection_table.cc
    syslog/event_time.cc
    syslog/framer.cc
    syslog/message_decoder.cc
    syslog/message_parser.cc
    syslog/message_queue.cc
  PUBLIC lignum_client lignum_formats lignum_ingest lignum_wire
  PRIVATE lignum_parse lignum_routing lignum_text fmt::fmt)

# Receives syslog over UDP, TCP and TLS.
lignum_library(lignum_syslog FRONT_END
  SOURCES
    syslog/message_writer.cc
    syslog/receiver_context.cc
    syslog/syslog_service.cc
    syslog/syslog_session.cc
    syslog/udp_receiver.cc
  PUBLIC lignum_process lignum_rpc lignum_service lignum_syslog_formats lignum_text lignum_tls
  PRIVATE fmt::fmt)

# Links between nodes, and how a node joins.
lignum_library(lignum_peers
  SOURCES
    peer/address_book.cc
    peer/clock_offset_monitor.cc
    peer/peer_transport.cc
    peer/join.cc
    peer/inbound_session.cc
    peer/peer_link.cc
    peer/outbound_session.cc
  PUBLIC lignum_group lignum_peer lignum_rpc lignum_files lignum_wire_schema Boost::headers
  PRIVATE lignum_client lignum_tail lignum_text fmt::fmt)

# Streams over HTTP: a client of the cluster within the node.
lignum_library(lignum_http FRONT_END
  SOURCES
    http/api/json_record_input.cc
    http/api/alerts.cc
    http/ingest/request_appender.cc
    http/api/count_records.cc
    http/api/pipeline_reader.cc
    http/exchange.cc
    http/authenticator.cc
    http/http_service.cc
    http/loki/parameters.cc
    http/loki/loki_reader.cc
    http/api/read_records.cc
    http/handler_context.cc
    http/ingest/push.cc
    http/push_handlers.cc
    http/elasticsearch/elasticsearch_api.cc
    http/parser_slots.cc
    http/query_watchdog.cc
    http/readiness.cc
    http/request.cc
    http/routes.cc
    http/startup_server.cc
    http/api/sso_login.cc
    http/api/streams.cc
    http/tenants.cc
    http/transport.cc
    http/authorized_client.cc
    http/http_server.cc
    http/connection.cc
    http/web_socket.cc
    http/loki/labels_api.cc
    http/loki/query_api.cc
    http/loki/tail_api.cc
    http/api/metrics.cc
    http/api/admin_request.cc
    http/api/consumers.cc
    http/api/documents.cc
    http/api/nodes.cc
    http/api/stream_list.cc
    http/api/users.cc
    http/ui/page.cc
  PUBLIC lignum_service lignum_client lignum_process lignum_rpc lignum_sso lignum_tls
  PRIVATE lignum_cluster_view lignum_http_formats lignum_ingest lignum_query lignum_tail lignum_parse lignum_text
    lignum_logql_runner Boost::headers Boost::json fmt::fmt OpenSSL::Crypto PkgConfig::XXHASH)
# The WebSocket of Boost 1.83 (Debian 13) uses std::aligned_storage, which C++23 deprecates.
target_compile_options(lignum_http PRIVATE -Wno-deprecated-declarations)
file(GLOB page_files CONFIGURE_DEPENDS http/openapi.yaml http/ui/index.html http/ui/*/*)
set(page ${CMAKE_CURRENT_BINARY_DIR}/page.archive)
add_custom_command(OUTPUT ${page}
  COMMAND ${CMAKE_COMMAND} -DOUTPUT=${page} -P ${CMAKE_CURRENT_SOURCE_DIR}/http/ui/build_page.cmake
  DEPENDS http/ui/build_page.cmake ${page_files}
  VERBATIM)
set_source_files_properties(http/ui/page.cc PROPERTIES
  COMPILE_DEFINITIONS "LIGNUM_PAGE=\"${page}\"" OBJECT_DEPENDS ${page})

lignum_library(lignum_options FRONT_END
  SOURCES
    settings/options.cc
  PUBLIC lignum_text fmt::fmt
  PRIVATE lignum_backup_runner lignum_formats)

lignum_library(lignum_process FRONT_END
  SOURCES
    process/access_log.cc
    settings/command_line.cc
    service/internal_client.cc
    process/asio_env.cc
    process/node_clock.cc
    process/logging.cc
    process/work_pool.cc
    service/dead_shards.cc
  PUBLIC lignum_options lignum_rpc Boost::headers Threads::Threads
  PRIVATE lignum_client lignum_formats lignum_service CLI11::CLI11 tomlplusplus::tomlplusplus)
target_compile_definitions(lignum_process PRIVATE LIGNUM_VERSION="${LIGNUM_VERSION}")

# HTTP requests to other systems: alert receivers and identity providers.
lignum_library(lignum_outbound FRONT_END
  SOURCES
    process/outbound_http.cc
  PUBLIC lignum_text
  PRIVATE lignum_object fmt::fmt PkgConfig::CURL)

# Single sign-on: requests to identity providers, and the users that they identify.
lignum_library(lignum_sso FRONT_END
  SOURCES
    sso/oidc_client.cc
    sso/sso_service.cc
  PUBLIC lignum_jwt lignum_outbound lignum_process lignum_service
  PRIVATE lignum_client OpenSSL::Crypto)

# The evaluation of alert rules, which is deterministic.
lignum_library(lignum_alerts FRONT_END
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
  PUBLIC lignum_alert_schema lignum_logql lignum_pipeline lignum_query lignum_search lignum_state
  PRIVATE lignum_parse lignum_text fmt::fmt PkgConfig::RE2)

# Connects it to the cluster, to receivers and to clients.
lignum_library(lignum_alert_service FRONT_END
  SOURCES
    alerts/alert_service.cc
    alerts/cluster_records.cc
    alerts/cluster_store.cc
    alerts/erase_request.cc
    alerts/notification_format.cc
    alerts/rule_access.cc
    alerts/rule_json.cc
    alerts/rule_requests.cc
  PUBLIC lignum_alerts lignum_outbound lignum_process lignum_rpc lignum_service
  PRIVATE lignum_client lignum_text Boost::json fmt::fmt)

# Reading offloaded records, and restoring a backup into a new data directory.
lignum_library(lignum_restore FRONT_END
  SOURCES
    backup/backup_tier_store.cc
    backup/restore.cc
  PUBLIC lignum_backup lignum_group)

# The logd process: startup and shutdown.
lignum_library(lignum_app FRONT_END
  SOURCES
    app/app.cc
    backup/backup_schedule.cc
    backup/restore_command.cc
    app/front_ends.cc
    app/peer_discovery.cc
    process/credentials.cc
    app/startup.cc
    process/supervisor_interface.cc
    app/recover_command.cc
    process/cpu_controller.cc
    process/cpu_limiter.cc
    process/resource_limits.cc
    app/service_handler.cc
  PUBLIC lignum_process lignum_service
  PRIVATE lignum_alert_service
    lignum_backup_runner lignum_http lignum_kafka lignum_peers lignum_restore lignum_rpc
    lignum_syslog lignum_tail lignum_text)

add_executable(logd main.cc)
target_link_libraries(logd PRIVATE lignum_app)
lignum_compile_as(logd front_end)
install(TARGETS logd RUNTIME DESTINATION bin)
