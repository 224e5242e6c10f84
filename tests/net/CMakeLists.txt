# A client that sends arbitrary bytes. The tests of the server use it too.
lignum_library(lignum_raw_client KIND front_end SOURCES raw_client.cc PUBLIC lignum_client)

lignum_test(net_tests
  LIBRARIES lignum_net lignum_raw_client OpenSSL::SSL OpenSSL::Crypto spdlog::spdlog)
lignum_test_sources(net_tests
  SOURCES
    client/backup_key_test.cc
    client/bundle_test.cc
    client/client_core_test.cc
    client/client_node_change_test.cc
    client/cluster_lineage_test.cc
    client/connection_string_test.cc
    client/count_table_test.cc
    client/tier_objects_test.cc
    client_simulation.cc
    model_cluster.cc
    model_node.cc
    peer/peer_codec_test.cc
    routing/routing_test.cc
    tls/tls_engine_test.cc
    tls/tls_session_test.cc
    wire/message_framing_test.cc
    wire/resource_budget_test.cc
    wire/server_session_test.cc)
lignum_test_sources(net_tests LABELS stress
  SOURCES
    client/producer_random_test.cc
    client/producer_test.cc
    client/tail_last_test.cc
    client/tail_partial_test.cc
    client/tail_scan_test.cc
    client/tail_shard_test.cc
    client/tail_test.cc)
lignum_test_sources(net_tests LABELS threads
  SOURCES
    client/client_auth_test.cc
    client/client_test.cc
    client/log_formatter_test.cc
    client/log_queue_test.cc
    client/logger_test.cc
    rpc/event_loop_pool_test.cc
    rpc/fair_cpu_scheduler_test.cc
    rpc/hostile_client_test.cc
    rpc/reactor_queue_test.cc
    rpc/rpc_server_test.cc
    rpc/stall_watch_test.cc)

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
