# One library for each part of the server floor; sources are listed.

# The state machines: shards of a data group, the catalogue of group 0.
lignum_library(lignum_state
  SOURCES
    access/access_table.cc
    access/rate_limits.cc
    meta/cluster_map.cc
    meta/meta_records.cc
    meta/meta_state.cc
    meta/move_book.cc
    meta/placement.cc
    meta/shard_balance.cc
    meta/stream_config.cc
    meta/stream_limits.cc
    meta/stream_settings.cc
    meta/user_book.cc
    shard/admission.cc
    shard/append_ages.cc
    shard/consumer_table.cc
    shard/producer_table.cc
    shard/retention.cc
    shard/shard_records.cc
    shard/shard_state.cc
  PUBLIC lignum_vocabulary lignum_raft lignum_formats lignum_routing lignum_schema lignum_tls fmt::fmt)

lignum_library(lignum_group
  SOURCES
    base/halted.cc
    base/waiters.cc
    consumers/coordinator.cc
    consumers/membership.cc
    group/change_feed.cc
    group/data_directory.cc
    group/data_group.cc
    group/data_group_shards.cc
    group/group.cc
    group/group_files.cc
    group/group_host.cc
    group/group_reader.cc
    group/group_seat.cc
    group/idle_work.cc
    group/load_meter.cc
    group/member_keeper.cc
    group/meta_group.cc
    group/meta_group_commands.cc
    group/offline_node.cc
    group/open_work.cc
    group/placer.cc
    group/retainer.cc
    group/seat_keeper.cc
    group/shard_mover.cc
    group/shard_reader.cc
    group/size_keeper.cc
    group/stream_sizes.cc
    repair/log_repairer.cc
    repair/log_scrubber.cc
    repair/repair_answers.cc
    repair/repair_image_fetch.cc
    repair/survivor_facts.cc
    replica/catch_up.cc
    replica/clocks.cc
    replica/disk_watch.cc
    replica/leadership.cc
    replica/log_room.cc
    replica/log_writer.cc
    replica/replica.cc
    replica/replica_boot.cc
    replica/replica_life.cc
    replica/upkeep.cc
    snapshot/checkpoints.cc
    base/state_machine.cc
    snapshot/snapshot_receiver.cc
    snapshot/snapshot_sender.cc
    router.cc
  PUBLIC lignum_state lignum_raft lignum_log lignum_files lignum_formats lignum_routing lignum_schema
    lignum_wire lignum_wire_schema fmt::fmt)

# Queries and counts on the records of a shard, with finders where there are some.
lignum_library(lignum_search
  SOURCES
    search/column_counter.cc
    search/field_columns.cc
    search/judges.cc
    search/sieve.cc
  PUBLIC lignum_log lignum_query Boost::headers)

# Decode, route, encode.
lignum_library(lignum_service
  SOURCES
    service/append.cc
    service/balancer.cc
    service/bulk.cc
    service/call.cc
    service/cluster.cc
    service/consumers.cc
    service/dispatch.cc
    service/forward.cc
    service/loads.cc
    service/node.cc
    service/rates.cc
    service/read.cc
    service/rights.cc
    service/search.cc
    service/sections.cc
    service/shards.cc
    service/streams.cc
    service/users.cc
  PUBLIC lignum_group lignum_search lignum_wire_schema
  PRIVATE lignum_client lignum_text)

# Serves Kafka clients: their messages, and what these mean to the services.
lignum_library(lignum_kafka
  SOURCES
    kafka/apis.cc
    kafka/consumers.cc
    kafka/exchange.cc
    kafka/fetch.cc
    kafka/kafka_session.cc
    kafka/list_offsets.cc
    kafka/log_dirs.cc
    kafka/login.cc
    kafka/metadata.cc
    kafka/produce.cc
    kafka/protocol/codec.cc
    kafka/topic_config.cc
    kafka/topics.cc
  PUBLIC lignum_service lignum_wire
  PRIVATE lignum_client lignum_options)

# Requests and replies of other log systems, for the HTTP interface.
lignum_library(lignum_http_formats
  SOURCES
    http/formats/json_body.cc
    http/formats/logql_address.cc
    http/formats/logql_scanner.cc
    http/formats/loki_labels.cc
    http/formats/otlp_logs.cc
    http/formats/otlp_records.cc
    http/formats/sent_record.cc
    http/formats/encodings.cc
  APART
    http/formats/logql.cc
    http/formats/logql_evaluation.cc
    http/formats/logql_filter.cc
    http/formats/logql_lines.cc
    http/formats/logql_parsers.cc
    http/formats/logql_samples.cc
    http/formats/logql_stages.cc
    http/formats/logql_template.cc
    http/formats/loki_push.cc
    http/formats/loki_replies.cc
    http/formats/otlp_value.cc
  PUBLIC lignum_client lignum_formats lignum_wire Boost::json
  PRIVATE lignum_query lignum_records lignum_state protobuf::libprotobuf-lite fmt::fmt
          PkgConfig::RE2)

# Links between nodes, and how a node joins.
lignum_library(lignum_peers
  SOURCES
    peer/address_book.cc
    peer/clock_watch.cc
    peer/cluster_links.cc
    peer/join.cc
    peer/peer_inlet.cc
    peer/peer_link.cc
    peer/peer_outlet.cc
  PUBLIC lignum_group lignum_peer lignum_rpc lignum_files lignum_wire_schema Boost::headers
  PRIVATE lignum_client lignum_reading lignum_text fmt::fmt)

# Streams over HTTP: a client of the cluster within the node.
lignum_library(lignum_http
  SOURCES
    http/append_records.cc
    http/append_run.cc
    http/count_records.cc
    http/exchange.cc
    http/gate.cc
    http/http_service.cc
    http/loki_parameters.cc
    http/loki_range.cc
    http/read_records.cc
    http/backend.cc
    http/push.cc
    http/query_watch.cc
    http/readiness.cc
    http/request.cc
    http/routes.cc
    http/streams.cc
    http/tenants.cc
    http/transport.cc
    http/user_client.cc
    http/workers.cc
  APART
    http/http_door.cc
    http/connection.cc
    http/loki_index.cc
    http/loki_metric.cc
    http/loki_query.cc
    http/loki_tail.cc
    http/metrics.cc
    http/page.cc
    http/web_socket.cc
  PUBLIC lignum_service lignum_client lignum_edges lignum_rpc lignum_tls
  PRIVATE lignum_cluster_view lignum_http_formats lignum_intake lignum_query lignum_reading lignum_records lignum_text
    Boost::headers Boost::json fmt::fmt OpenSSL::Crypto PkgConfig::XXHASH prometheus-cpp::core)
# The WebSocket of Boost 1.83 (Debian 13) uses std::aligned_storage, which C++23 deprecates.
set_source_files_properties(http/web_socket.cc PROPERTIES
  COMPILE_OPTIONS -Wno-deprecated-declarations)
set(page ${CMAKE_CURRENT_SOURCE_DIR}/http/page/index.html)
set_source_files_properties(http/page.cc PROPERTIES
  COMPILE_DEFINITIONS "LIGNUM_PAGE=\"${page}\"" OBJECT_DEPENDS ${page})

lignum_library(lignum_options
  SOURCES
    settings/options.cc
  PUBLIC lignum_text fmt::fmt
  PRIVATE lignum_backup_edges lignum_formats)

lignum_library(lignum_edges
  SOURCES
    process/access_log.cc
    settings/command_line.cc
    process/inner_client.cc
    process/lane_ports.cc
    process/logging.cc
    process/work_pool.cc
  PUBLIC lignum_options Boost::headers Threads::Threads
  PRIVATE lignum_client lignum_formats lignum_service CLI11::CLI11 tomlplusplus::tomlplusplus)

# The data directory of a new cluster from a backup.
lignum_library(lignum_restore
  SOURCES
    backup/restore.cc
  PUBLIC lignum_backup lignum_group)

# The process: what is made in which order.
lignum_library(lignum_app
  SOURCES
    app.cc
    backup/backup_schedule.cc
    backup/restore_command.cc
    front_ends.cc
    process/credentials.cc
    start_steps.cc
    process/supervisor.cc
    recover_command.cc
    process/resources.cc
    service_handler.cc
  PUBLIC lignum_edges lignum_service
  PRIVATE lignum_backup_edges lignum_http lignum_kafka lignum_peers lignum_restore lignum_rpc lignum_text)

add_executable(logd main.cc)
target_link_libraries(logd PRIVATE lignum_app)
install(TARGETS logd RUNTIME DESTINATION bin)
