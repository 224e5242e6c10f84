# One library for each part of the net layer; sources are listed explicitly.

# The wire schema. Generated headers are included as "net/proto/<name>.pb.h". `kind` is that of
# lignum_compile_as(): only the messages of every request are worth optimizing.
function(lignum_schema_library name kind)
  set(sources)
  foreach(proto ${ARGN})
    set(out ${PROJECT_BINARY_DIR}/generated/net/proto/${proto}.pb)
    add_custom_command(
      OUTPUT ${out}.cc ${out}.h
      COMMAND ${CMAKE_COMMAND} -E make_directory ${PROJECT_BINARY_DIR}/generated
      COMMAND protobuf::protoc --cpp_out=${PROJECT_BINARY_DIR}/generated -I${PROJECT_SOURCE_DIR}
              ${PROJECT_SOURCE_DIR}/net/proto/${proto}.proto
      DEPENDS ${PROJECT_SOURCE_DIR}/net/proto/${proto}.proto
      VERBATIM)
    list(APPEND sources ${out}.cc ${out}.h)
  endforeach()
  add_library(${name} STATIC ${sources})
  # SYSTEM: generated code does not meet our warnings.
  target_include_directories(${name} SYSTEM PUBLIC
    $<BUILD_INTERFACE:${PROJECT_BINARY_DIR}/generated> $<INSTALL_INTERFACE:include/lignum>)
  target_compile_options(${name} PRIVATE -w)
  set_target_properties(${name} PROPERTIES UNITY_BUILD ${LIGNUM_UNITY})
  target_link_libraries(${name} PUBLIC protobuf::libprotobuf-lite)
  lignum_compile_as(${name} ${kind})
endfunction()

lignum_schema_library(lignum_wire_schema library
  access alerts client cluster consumers counts documents moves stream_settings)
lignum_schema_library(lignum_peer_schema library peer)

# Cluster keys and TLS.
lignum_library(lignum_tls
  SOURCES
    tls/cluster_keys.cc
    wire/client_credentials.cc
    tls/tls_engine.cc
    tls/tls_session.cc
  PUBLIC lignum_base
  PRIVATE lignum_formats fmt::fmt OpenSSL::SSL OpenSSL::Crypto)

lignum_library(lignum_wire
  SOURCES
    wire/resource_budget.cc
    wire/buffers.cc
    wire/protocol_detector.cc
    wire/login_slots.cc
    wire/memory_meter.cc
    wire/message_framing.cc
    wire/rpc_session.cc
    wire/server_session.cc
    wire/session_resources.cc
    wire/cluster_lineage.cc
  PUBLIC lignum_base lignum_wire_schema lignum_tls
  PRIVATE lignum_formats fmt::fmt)

# Messages between nodes.
lignum_library(lignum_peer
  SOURCES
    peer/peer_field_codec.cc
    peer/peer_codec.cc
    peer/non_raft_codec.cc
  PUBLIC lignum_wire lignum_raft
  PRIVATE lignum_peer_schema lignum_formats)

lignum_library(lignum_rpc
  SOURCES
    rpc/connection.cc
    rpc/event_loop_pool.cc
    rpc/rpc_server.cc
    rpc/stall_watch.cc
    rpc/reactor_queue.cc
    rpc/fair_cpu_scheduler.cc
    tls/tls_server.cc
    rpc/listener.cc
  PUBLIC lignum_wire Boost::headers Threads::Threads
  PRIVATE fmt::fmt OpenSSL::SSL OpenSSL::Crypto)

lignum_library(lignum_probes FRONT_END
  SOURCES rpc/probe_server.cc
  PUBLIC lignum_base PRIVATE lignum_files lignum_text Boost::headers fmt::fmt Threads::Threads)

# The client library (net/client/client.h); installed as lignum::client.
lignum_library(lignum_client
  SOURCES
    client/admin/access_admin.cc
    client/admin/admin_client.cc
    client/admin/consumer_requests.cc
    client/asio_client.cc
    wire/call.cc
    wire/operation.cc
    client/client.cc
    client/client_core.cc
    client/client_socket.cc
    client/connection_core.cc
    client/connection_string.cc
    client/consumer_cursor.cc
    client/logger/log_formatter.cc
    client/logger/log_queue.cc
    client/logger/logger.cc
    client/logger/log_record_encoding.cc
    client/logger/sinks.cc
    client/producer/producer.cc
    client/producer/producer_batch.cc
    client/producer/producer_shard.cc
    client/proto_convert.cc
    client/routing_cache.cc
    client/tail/blocking_tail.cc
    client/tail/start_positions.cc
    client/tail/tail_cursor.cc
    client/tail/tail_progress.cc
    client/tail/tail_group_reads.cc
    client/tail/tail_locator.cc
    client/tail/tail_merge.cc
    client/tail/tail_reader.cc
    client/tail/tail_read_ahead.cc
    client/tail/tail_resolver.cc
    client/tail/tail_scan.cc
    client/tail/tail_shard.cc
    client/tail/tail_start.cc
    client/tail/time_cursor_tracker.cc
    client/tail/missing_shards.cc
    client/name_lookup.cc
  PUBLIC lignum_base
  PRIVATE lignum_wire lignum_formats lignum_routing Boost::headers fmt::fmt Threads::Threads)
add_library(lignum::client ALIAS lignum_client)

lignum_schema_library(lignum_schema front_end backup commands rules tier_head)
target_link_libraries(lignum_schema PUBLIC lignum_wire_schema)
lignum_schema_library(lignum_alert_schema front_end alert_log)
target_link_libraries(lignum_alert_schema PUBLIC lignum_schema)

# The hash ring, the partitioner and the routing table.
lignum_library(lignum_routing
  SOURCES
    routing/hash_ring.cc
    routing/routing_table.cc
  PUBLIC lignum_base
  PRIVATE lignum_formats PkgConfig::XXHASH)

# Conversion between records and lines or JSON, and ingest rules.
lignum_library(lignum_ingest
  SOURCES
    ingest/item_reader.cc
    ingest/record_parser.cc
    ingest/record_builder.cc
    ingest/record_json.cc
    ingest/ingest_rules.cc
    ingest/rule_runner.cc
  PUBLIC lignum_client lignum_parse lignum_pipeline lignum_query lignum_wire Boost::json
  PRIVATE lignum_text fmt::fmt)

# Stream readers built on the client's tail.
lignum_library(lignum_tail
  SOURCES
    client/tail/event_time_tail.cc
    client/tail/pattern_tail.cc
    client/tail/count_table.cc
    client/tail/read_plan.cc
    client/tail/reverse_tail.cc
    client/tail/missing_field_hints.cc
    client/tail/stream_selector.cc
    client/tail/pipeline_tail.cc
  PUBLIC lignum_client lignum_pipeline lignum_text lignum_wire Boost::json
  PRIVATE lignum_formats lignum_query lignum_parse fmt::fmt)

# LogQL, for logctl, the HTTP front end, alerts and the searches of a node.
lignum_library(lignum_logql
  SOURCES
    logql/block_stages.cc
    logql/derived_labels.cc
    logql/filter.cc
    logql/humanize.cc
    logql/labels.cc
    logql/lexer.cc
    logql/log_query.cc
    logql/logql.cc
    logql/metric_evaluation.cc
    logql/parser_stages.cc
    logql/planner.cc
    logql/range_aggregation.cc
    logql/range_pushdown.cc
    logql/stages.cc
    logql/template.cc
  PUBLIC lignum_formats lignum_pipeline lignum_text lignum_wire
  PRIVATE lignum_parse Boost::json fmt::fmt PkgConfig::RE2)

# Runs LogQL queries through a client.
lignum_library(lignum_logql_runner FRONT_END
  SOURCES
    logql/metric_query.cc
    logql/query_runner.cc
  PUBLIC lignum_client lignum_logql
  PRIVATE lignum_query lignum_tail fmt::fmt)

# The hash chain of the audit log.
lignum_library(lignum_audit_chain FRONT_END
  SOURCES
    client/admin/audit_chain.cc
  PUBLIC lignum_base lignum_formats
  PRIVATE lignum_text lignum_tls fmt::fmt)

# The combined state of all nodes, and streams, users, consumer groups and documents as JSON.
lignum_library(lignum_cluster_view FRONT_END
  SOURCES
    client/admin/admin_json.cc
    client/admin/cluster_view.cc
    client/admin/documents.cc
    client/admin/problems.cc
  PUBLIC lignum_client Boost::json
  PRIVATE lignum_formats lignum_text lignum_wire fmt::fmt)

# Cluster backup and restore.
lignum_library(lignum_backup FRONT_END
  SOURCES
    backup/verify.cc
    backup/backup_retention.cc
    backup/repository.cc
    backup/backup_crypto.cc
    backup/backup_job.cc
    backup/bundle.cc
    backup/sublist.cc
    backup/cluster_reader.cc
    backup/object_inventory.cc
    backup/raft_group_backup.cc
    backup/tier_publisher.cc
    backup/tiered_group_backup.cc
  PUBLIC lignum_base lignum_schema lignum_wire_schema lignum_formats
  PRIVATE lignum_column_search lignum_log lignum_text lignum_tls fmt::fmt OpenSSL::Crypto)

# Runs backups with real sockets, clocks and key files.
lignum_library(lignum_backup_runner FRONT_END
  SOURCES
    backup/encryption_key_file.cc
    backup/runner.cc
  PUBLIC lignum_backup lignum_client lignum_object
  PRIVATE lignum_files lignum_tail lignum_text Boost::headers fmt::fmt OpenSSL::Crypto)

# find_package(lignum): the client library, its public headers and the static libraries below it.
# lignumConfig.cmake names the same libraries.
include(CMakePackageConfigHelpers)
write_basic_package_version_file(${PROJECT_BINARY_DIR}/lignumConfigVersion.cmake
  COMPATIBILITY SameMajorVersion)
install(TARGETS lignum_client lignum_routing lignum_wire lignum_wire_schema lignum_tls lignum_formats
                lignum_base
  ARCHIVE DESTINATION lib/lignum COMPONENT client)
# What users include: <lignum/client.h>, <lignum/consumer_cursor.h>, <lignum/logger.h>,
# <lignum/spdlog_sink.h>.
foreach(header client/client client/consumer_cursor client/logger/logger client/logger/spdlog_sink)
  get_filename_component(name ${header} NAME)
  file(CONFIGURE OUTPUT ${PROJECT_BINARY_DIR}/${name}.h @ONLY CONTENT
"// The client library of Lignum: see net/@header@.h.
#pragma once

#include \"net/@header@.h\"
")
  install(FILES ${PROJECT_BINARY_DIR}/${name}.h DESTINATION include/lignum COMPONENT client)
endforeach()
# These four, and every header that they include.
foreach(header
    net/client/admin/admin_types.h
    net/client/client.h
    net/client/consumer_cursor.h
    net/client/logger/log_field.h
    net/client/logger/logger.h
    net/client/logger/spdlog_sink.h
    raft/base/error.h
    raft/base/payload.h
    raft/base/time.h
    raft/base/types.h
    storage/format/feature_level.h
    storage/format/level.h
    storage/format/decoded_record.h
    storage/query/count_types.h)
  get_filename_component(directory ${header} DIRECTORY)
  install(FILES ${PROJECT_SOURCE_DIR}/${header}
    DESTINATION include/lignum/${directory} COMPONENT client)
endforeach()
install(FILES lignumConfig.cmake ${PROJECT_BINARY_DIR}/lignumConfigVersion.cmake
  DESTINATION lib/cmake/lignum COMPONENT client)
