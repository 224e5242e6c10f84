# A library of protobuf messages. Generated headers are included as "net/proto/<name>.pb.h".
function(lignum_schema_library name)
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
  target_link_libraries(${name} PUBLIC protobuf::libprotobuf-lite)
  lignum_compile_as(${name} ${LIGNUM_WARM})
endfunction()

lignum_schema_library(lignum_wire_schema
  access alerts client cluster consumers counts documents moves stream_settings)
# The messages that the client library does not need.
lignum_schema_library(lignum_schema alert_log backup commands peer rules tier_head)
target_link_libraries(lignum_schema PUBLIC lignum_wire_schema)

# The client library (net/client/client.h), with the protocol, TLS and routing. It is installed as
# lignum::client.
lignum_library(lignum_client
  SOURCES
    client/admin/access_admin.cc
    client/admin/admin_client.cc
    client/admin/consumer_requests.cc
    client/asio_client.cc
    client/client.cc
    client/client_core.cc
    client/client_socket.cc
    client/connection_core.cc
    client/connection_string.cc
    client/consumer_cursor.cc
    client/logger/log_formatter.cc
    client/logger/log_queue.cc
    client/logger/log_record_encoding.cc
    client/logger/logger.cc
    client/logger/sinks.cc
    client/name_lookup.cc
    client/producer/producer.cc
    client/producer/producer_batch.cc
    client/producer/producer_shard.cc
    client/proto_convert.cc
    client/routing_cache.cc
    client/tail/blocking_tail.cc
    client/tail/missing_shards.cc
    client/tail/start_positions.cc
    client/tail/tail_cursor.cc
    client/tail/tail_group_reads.cc
    client/tail/tail_locator.cc
    client/tail/tail_merge.cc
    client/tail/tail_progress.cc
    client/tail/tail_read_ahead.cc
    client/tail/tail_reader.cc
    client/tail/tail_resolver.cc
    client/tail/tail_scan.cc
    client/tail/tail_shard.cc
    client/tail/tail_start.cc
    client/tail/time_cursor_tracker.cc
    routing/hash_ring.cc
    routing/routing_table.cc
    tls/cluster_keys.cc
    tls/tls_engine.cc
    tls/tls_session.cc
    wire/buffers.cc
    wire/call.cc
    wire/client_credentials.cc
    wire/cluster_lineage.cc
    wire/login_slots.cc
    wire/memory_meter.cc
    wire/message_framing.cc
    wire/operation.cc
    wire/protocol_detector.cc
    wire/resource_budget.cc
    wire/rpc_session.cc
    wire/server_session.cc
    wire/session_resources.cc
  PUBLIC lignum_formats lignum_wire_schema Boost::headers Threads::Threads
  PRIVATE OpenSSL::SSL OpenSSL::Crypto PkgConfig::XXHASH)
add_library(lignum::client ALIAS lignum_client)

# The server's connections, messages between nodes, and what logd and logctl build on the client:
# ingest rules, readers, LogQL, views of the cluster and backups.
lignum_library(lignum_net KIND ${LIGNUM_WARM}
  SOURCES
    backup/backup_crypto.cc
    backup/backup_job.cc
    backup/backup_retention.cc
    backup/bundle.cc
    backup/cluster_reader.cc
    backup/encryption_key_file.cc
    backup/object_inventory.cc
    backup/raft_group_backup.cc
    backup/repository.cc
    backup/runner.cc
    backup/sublist.cc
    backup/tier_publisher.cc
    backup/tiered_group_backup.cc
    backup/verify.cc
    client/admin/admin_json.cc
    client/admin/audit_chain.cc
    client/admin/cluster_view.cc
    client/admin/documents.cc
    client/admin/problems.cc
    client/tail/count_table.cc
    client/tail/event_time_tail.cc
    client/tail/missing_field_hints.cc
    client/tail/pattern_tail.cc
    client/tail/pipeline_tail.cc
    client/tail/read_plan.cc
    client/tail/reverse_tail.cc
    client/tail/stream_selector.cc
    ingest/ingest_rules.cc
    ingest/item_reader.cc
    ingest/record_builder.cc
    ingest/record_json.cc
    ingest/record_parser.cc
    ingest/rule_runner.cc
    logql/block_stages.cc
    logql/derived_labels.cc
    logql/filter.cc
    logql/humanize.cc
    logql/labels.cc
    logql/lexer.cc
    logql/log_query.cc
    logql/logql.cc
    logql/metric_evaluation.cc
    logql/metric_query.cc
    logql/parser_stages.cc
    logql/planner.cc
    logql/query_runner.cc
    logql/range_aggregation.cc
    logql/range_pushdown.cc
    logql/stages.cc
    logql/template.cc
    peer/non_raft_codec.cc
    peer/peer_codec.cc
    peer/peer_field_codec.cc
    rpc/connection.cc
    rpc/event_loop_pool.cc
    rpc/fair_cpu_scheduler.cc
    rpc/listener.cc
    rpc/probe_server.cc
    rpc/reactor_queue.cc
    rpc/rpc_server.cc
    rpc/stall_watch.cc
    tls/tls_server.cc
  PUBLIC lignum_client lignum_raft lignum_schema lignum_storage
  PRIVATE OpenSSL::SSL OpenSSL::Crypto PkgConfig::RE2)

# find_package(lignum): the client library, its public headers and the static libraries below it.
# lignumConfig.cmake names the same libraries.
include(CMakePackageConfigHelpers)
write_basic_package_version_file(${PROJECT_BINARY_DIR}/lignumConfigVersion.cmake
  COMPATIBILITY SameMajorVersion)
install(TARGETS lignum_client lignum_wire_schema lignum_formats lignum_base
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
