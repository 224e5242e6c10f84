# An in-memory model cluster for testing the client's state machines.
lignum_library(lignum_model_cluster SOURCES model_cluster.cc client_simulation.cc
  PUBLIC lignum_client lignum_wire lignum_formats)

lignum_test(producer_tests SOURCES client/producer_random_test.cc client/producer_test.cc
  LIBRARIES lignum_model_cluster LABELS unit stress)

lignum_test(tail_tests
  SOURCES client/tail_last_test.cc client/tail_scan_test.cc
    client/tail_shard_test.cc client/tail_test.cc client/tail_partial_test.cc
  LIBRARIES lignum_model_cluster LABELS unit stress)

lignum_test(client_core_tests
  SOURCES client/client_core_test.cc client/client_node_change_test.cc
    client/connection_string_test.cc client/cluster_lineage_test.cc
  LIBRARIES lignum_model_cluster fmt::fmt
  LABELS unit)

# The model cluster, served over a socket.
lignum_library(lignum_model_node FRONT_END SOURCES model_node.cc
  PUBLIC lignum_model_cluster lignum_rpc)

lignum_test(client_tests SOURCES client/client_auth_test.cc client/client_test.cc
  LIBRARIES lignum_model_node lignum_tail LABELS unit threads)

lignum_test(logger_tests
  SOURCES client/log_queue_test.cc client/log_formatter_test.cc client/logger_test.cc
  LIBRARIES lignum_model_node fmt::fmt spdlog::spdlog
  LABELS unit threads)

lignum_test(bundle_tests
  SOURCES client/backup_key_test.cc client/bundle_test.cc client/tier_objects_test.cc
  LIBRARIES lignum_backup lignum_formats lignum_log lignum_tls fmt::fmt LABELS unit)

lignum_test(message_tests SOURCES wire/message_framing_test.cc
  LIBRARIES lignum_wire lignum_formats LABELS unit)

lignum_test(count_table_tests SOURCES client/count_table_test.cc
  LIBRARIES lignum_tail lignum_query fmt::fmt LABELS unit)

lignum_test(raft_codec_tests SOURCES peer/peer_codec_test.cc
  LIBRARIES lignum_peer lignum_peer_schema lignum_formats LABELS unit)

lignum_test(server_session_tests SOURCES wire/resource_budget_test.cc wire/server_session_test.cc
  LIBRARIES lignum_wire lignum_formats LABELS unit)

# Sanitized libraries would need the sanitizer in the consumer program as well.
if(NOT LIGNUM_SANITIZE AND NOT LIGNUM_COVERAGE AND NOT LIGNUM_FUZZ)
  add_test(NAME client_install
    COMMAND ${CMAKE_COMMAND} -DBUILD=${PROJECT_BINARY_DIR}
            -DSOURCE=${CMAKE_CURRENT_SOURCE_DIR}/client/consumer
            -DCOMPILER=${CMAKE_CXX_COMPILER}
            -DWORK=${CMAKE_CURRENT_BINARY_DIR}/install_test
            -P ${CMAKE_CURRENT_SOURCE_DIR}/client/install_test.cmake)
  set_tests_properties(client_install PROPERTIES LABELS install TIMEOUT 300)
endif()

lignum_test(tls_tests SOURCES tls/tls_engine_test.cc tls/tls_session_test.cc
  LIBRARIES lignum_rpc OpenSSL::SSL OpenSSL::Crypto LABELS unit)

lignum_library(lignum_raw_client FRONT_END SOURCES raw_client.cc PUBLIC lignum_wire)

lignum_test(rpc_server_tests
  SOURCES rpc/event_loop_pool_test.cc rpc/hostile_client_test.cc rpc/rpc_server_test.cc
    rpc/fair_cpu_scheduler_test.cc rpc/stall_watch_test.cc rpc/reactor_queue_test.cc
  LIBRARIES lignum_raw_client lignum_client lignum_rpc lignum_formats fmt::fmt
  LABELS unit threads)

lignum_test(routing_tests SOURCES routing/routing_test.cc LIBRARIES lignum_routing LABELS unit)
