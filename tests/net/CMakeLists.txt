# A cluster in memory, for the tests of the client's cores.
add_library(lignum_model_cluster STATIC model_cluster.cc sim_world.cc)
target_link_libraries(lignum_model_cluster PUBLIC
  lignum_flags lignum_client lignum_wire lignum_formats)

lignum_test(producer_tests SOURCES producer_random_tests.cc producer_tests.cc
  LIBRARIES lignum_model_cluster LABELS unit proof)

lignum_test(tail_tests SOURCES tail_last_tests.cc tail_shard_tests.cc
  APART tail_tests.cc
  LIBRARIES lignum_model_cluster LABELS unit proof)

lignum_test(client_core_tests SOURCES client_core_tests.cc client_life_tests.cc login_line_tests.cc
  succession_tests.cc
  LIBRARIES lignum_model_cluster fmt::fmt LABELS unit)

# The same cluster behind a socket.
add_library(lignum_model_node STATIC model_node.cc)
target_link_libraries(lignum_model_node PUBLIC lignum_model_cluster lignum_rpc)

lignum_test(client_tests SOURCES client_access_tests.cc client_tests.cc
  LIBRARIES lignum_model_node LABELS unit threads)

lignum_test(logger_tests SOURCES log_queue_tests.cc log_text_tests.cc logger_tests.cc
  LIBRARIES lignum_model_node fmt::fmt spdlog::spdlog LABELS unit threads)

# Run by hand.
add_executable(logger_bench logger_bench.cc)
target_link_libraries(logger_bench PRIVATE lignum_flags lignum_client fmt::fmt)

lignum_test(bundle_tests SOURCES backup_key_tests.cc bundle_tests.cc
  LIBRARIES lignum_backup lignum_formats fmt::fmt LABELS unit)

lignum_test(message_tests SOURCES message_tests.cc
  LIBRARIES lignum_wire lignum_formats LABELS unit)

lignum_test(query_tests SOURCES match_guard_tests.cc query_tests.cc
  LIBRARIES lignum_query lignum_formats LABELS unit)
lignum_test(tally_tests SOURCES tally_tests.cc
  LIBRARIES lignum_reading lignum_query fmt::fmt LABELS unit)

lignum_test(raft_codec_tests SOURCES raft_codec_tests.cc
  LIBRARIES lignum_peer lignum_peer_schema lignum_formats LABELS unit)

lignum_test(server_session_tests SOURCES budget_tests.cc server_session_tests.cc
  LIBRARIES lignum_wire lignum_formats LABELS unit)

# Sanitized libraries would need the sanitizer in the stranger's program as well.
if(NOT LIGNUM_SANITIZE AND NOT LIGNUM_COVERAGE AND NOT LIGNUM_FUZZ)
  add_test(NAME client_install
    COMMAND ${CMAKE_COMMAND} -DBUILD=${PROJECT_BINARY_DIR}
            -DSOURCE=${CMAKE_CURRENT_SOURCE_DIR}/consumer -DCOMPILER=${CMAKE_CXX_COMPILER}
            -DWORK=${CMAKE_CURRENT_BINARY_DIR}/install_test
            -P ${CMAKE_CURRENT_SOURCE_DIR}/install_test.cmake)
  set_tests_properties(client_install PROPERTIES LABELS install TIMEOUT 300)
endif()

lignum_test(tls_tests SOURCES tls_engine_tests.cc tls_session_tests.cc
  LIBRARIES lignum_rpc OpenSSL::SSL OpenSSL::Crypto LABELS unit)

add_library(lignum_raw_client STATIC raw_client.cc)
target_link_libraries(lignum_raw_client PUBLIC lignum_flags lignum_wire)

lignum_test(rpc_server_tests SOURCES lanes_tests.cc rpc_hostile_tests.cc rpc_server_tests.cc
  turn_scheduler_tests.cc
  LIBRARIES lignum_raw_client lignum_client lignum_rpc lignum_formats fmt::fmt LABELS unit threads)

# Run by hand.
add_executable(rpc_bench rpc_bench.cc)
target_link_libraries(rpc_bench PRIVATE lignum_raw_client lignum_rpc fmt::fmt)

lignum_test(routing_tests SOURCES routing_tests.cc LIBRARIES lignum_routing LABELS unit)

lignum_test(records_tests
  SOURCES container_line_tests.cc outside_record_tests.cc
  APART text_line_tests.cc
  LIBRARIES lignum_records LABELS unit)
