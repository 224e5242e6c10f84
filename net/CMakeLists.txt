# One library for each part of the net floor; sources are listed.

# The wire schema. Generated headers are included as "net/proto/<name>.pb.h".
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
  if(LIGNUM_SANITIZE)
    target_compile_options(${name} PRIVATE -fsanitize=${LIGNUM_SANITIZE})
  endif()
  target_link_libraries(${name} PUBLIC protobuf::libprotobuf-lite)
endfunction()

lignum_schema_library(lignum_wire_schema access client cluster consumers counts moves)
lignum_schema_library(lignum_peer_schema peer)

# Who is who: keys, and encrypted connections.
lignum_library(lignum_tls
  SOURCES
    tls/cluster_keys.cc
    tls/login.cc
    tls/tls_engine.cc
    tls/tls_session.cc
  PUBLIC lignum_vocabulary
  PRIVATE fmt::fmt OpenSSL::SSL OpenSSL::Crypto)

lignum_library(lignum_wire
  SOURCES
    wire/budget.cc
    wire/buffers.cc
    wire/door.cc
    wire/login_slots.cc
    wire/memory_meter.cc
    wire/message.cc
    wire/rpc_session.cc
    wire/server_session.cc
    wire/session_account.cc
    wire/succession.cc
  PUBLIC lignum_vocabulary lignum_wire_schema lignum_tls
  PRIVATE lignum_formats fmt::fmt)

# The query language of the command line and the nodes.
lignum_library(lignum_query
  SOURCES
    query/condition.cc
    query/counting.cc
    query/json_text.cc
    query/logfmt.cc
    query/match_guard.cc
    query/parser.cc
    query/phrase.cc
    query/prefilter.cc
    query/query.cc
    query/scanner.cc
    query/unicode.cc
    query/words.cc
  APART
    query/matching.cc
  PUBLIC lignum_vocabulary
  PRIVATE lignum_formats lignum_records Boost::json fmt::fmt PkgConfig::RE2 PkgConfig::UTF8PROC)

# What nodes say to one another.
lignum_library(lignum_peer
  SOURCES
    peer/peer_fields.cc
    peer/raft_codec.cc
  APART
    peer/snapshot_codec.cc
  PUBLIC lignum_wire lignum_raft
  PRIVATE lignum_peer_schema lignum_formats)

lignum_library(lignum_rpc
  SOURCES
    rpc/connection.cc
    rpc/lanes.cc
    rpc/rpc_server.cc
    rpc/turn_scheduler.cc
    tls/tls_server.cc
  APART
    rpc/listener.cc
  PUBLIC lignum_wire Boost::headers Threads::Threads
  PRIVATE fmt::fmt OpenSSL::SSL OpenSSL::Crypto)

# The client library (net/client/client.h); installed as lignum::client.
lignum_library(lignum_client
  SOURCES
    client/call.cc
    client/client.cc
    client/client_access.cc
    client/client_consumers.cc
    client/client_convert.cc
    client/client_core.cc
    client/client_shell.cc
    client/client_shards.cc
    client/client_socket.cc
    client/client_tail.cc
    client/client_admin.cc
    client/connection_core.cc
    client/producer.cc
    client/producer_batch.cc
    client/producer_shard.cc
    client/routing_cache.cc
    client/tail_cursor.cc
    client/tail_groups.cc
    client/tail_merge.cc
    client/tail_reader.cc
    client/tail_shard.cc
    client/tail_start.cc
    logger/log_queue.cc
    logger/log_text.cc
    logger/logger.cc
    logger/packed_record.cc
    logger/outputs.cc
  PUBLIC lignum_vocabulary
  PRIVATE lignum_wire lignum_formats lignum_routing Boost::headers fmt::fmt Threads::Threads)
add_library(lignum::client ALIAS lignum_client)

# What records of other programs mean: their levels, times and messages.
lignum_library(lignum_records
  SOURCES
    records/container_line.cc
    records/json_members.cc
    records/level_words.cc
  APART
    records/member_roles.cc
    records/outside_record.cc
    records/text_line.cc
    records/time_text.cc
  PUBLIC lignum_vocabulary lignum_formats Boost::json
  PRIVATE fmt::fmt PkgConfig::RE2)

lignum_schema_library(lignum_schema backup commands)

# Where things are: the ring, the partitioner, the routing table.
lignum_library(lignum_routing
  SOURCES
    routing/hash_ring.cc
    routing/routing_table.cc
  PUBLIC lignum_vocabulary
  PRIVATE lignum_formats PkgConfig::XXHASH)

# Sizes, durations, times and UTF-8 as people read them.
lignum_library(lignum_text
  SOURCES
    text/nearest_word.cc
    text/quantity_text.cc
    text/time_zone.cc
  PUBLIC lignum_vocabulary
  PRIVATE lignum_records fmt::fmt ${CCTZ_LIBRARY})

# From lines and JSON to records, and back.
lignum_library(lignum_intake
  SOURCES
    intake/item_reader.cc
    intake/record_input.cc
    intake/record_intake.cc
  APART
    intake/record_json.cc
  PUBLIC lignum_client lignum_records Boost::json
  PRIVATE lignum_text fmt::fmt)

# Ways to read streams that stand on the client's tail.
lignum_library(lignum_reading
  SOURCES
    reading/event_time_tail.cc
    reading/owned_record.cc
    reading/pattern_tail.cc
    reading/pause.cc
    reading/record_tally.cc
    reading/reverse_tail.cc
    reading/search_hint.cc
    reading/stream_choice.cc
    reading/time_buckets.cc
  PUBLIC lignum_client lignum_text lignum_wire Boost::json
  PRIVATE lignum_formats lignum_query lignum_records fmt::fmt)

# The state of all nodes, taken together.
lignum_library(lignum_cluster_view
  SOURCES
    cluster/cluster_view.cc
  PUBLIC lignum_client Boost::json
  PRIVATE lignum_text fmt::fmt)

# Copies of a cluster in another place.
lignum_library(lignum_backup
  SOURCES
    backup/backup_check.cc
    backup/backup_expiry.cc
    backup/backup_folder.cc
    backup/backup_keys.cc
    backup/backup_run.cc
    backup/bundle.cc
    backup/cluster_reader.cc
    backup/group_copy.cc
  PUBLIC lignum_vocabulary lignum_schema lignum_wire_schema lignum_formats
  PRIVATE lignum_tls fmt::fmt OpenSSL::Crypto)

# The edges of backups: directories, S3, sockets and clocks.
lignum_library(lignum_backup_edges
  SOURCES
    backup/directory_store.cc
    backup/key_file.cc
    backup/live_backup.cc
    backup/store_url.cc
  APART
    backup/s3_store.cc
  PUBLIC lignum_backup lignum_client
  PRIVATE lignum_files lignum_reading lignum_text Boost::headers fmt::fmt OpenSSL::Crypto PkgConfig::CURL)

# find_package(lignum): the client library, its public headers and the static libraries below it.
# lignumConfig.cmake names the same libraries.
include(CMakePackageConfigHelpers)
write_basic_package_version_file(${PROJECT_BINARY_DIR}/lignumConfigVersion.cmake
  COMPATIBILITY SameMinorVersion)
install(TARGETS lignum_client lignum_routing lignum_wire lignum_wire_schema lignum_tls lignum_formats
                lignum_vocabulary
  ARCHIVE DESTINATION lib/lignum COMPONENT client)
# What users include: <lignum/client.h>, <lignum/logger.h>, <lignum/spdlog_sink.h>.
foreach(header client/client logger/logger logger/spdlog_sink)
  get_filename_component(name ${header} NAME)
  file(CONFIGURE OUTPUT ${PROJECT_BINARY_DIR}/${name}.h @ONLY CONTENT
"// The client library of Lignum: see net/@header@.h.
#pragma once

#include \"net/@header@.h\"
")
  install(FILES ${PROJECT_BINARY_DIR}/${name}.h DESTINATION include/lignum COMPONENT client)
endforeach()
install(FILES client/administration.h client/client.h
  DESTINATION include/lignum/net/client COMPONENT client)
install(FILES logger/log_field.h logger/logger.h logger/spdlog_sink.h
  DESTINATION include/lignum/net/logger COMPONENT client)
install(FILES ${PROJECT_SOURCE_DIR}/raft/base/error.h ${PROJECT_SOURCE_DIR}/raft/base/payload.h
              ${PROJECT_SOURCE_DIR}/raft/base/types.h
  DESTINATION include/lignum/raft/base COMPONENT client)
install(FILES ${PROJECT_SOURCE_DIR}/storage/format/level.h
  DESTINATION include/lignum/storage/format COMPONENT client)
install(FILES lignumConfig.cmake ${PROJECT_BINARY_DIR}/lignumConfigVersion.cmake
  DESTINATION lib/cmake/lignum COMPONENT client)
