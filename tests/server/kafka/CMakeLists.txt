lignum_test_sources(server_app_tests
  SOURCES
    failover_test.cc
    order_test.cc
    session_test.cc
    tier_test.cc)
lignum_test_sources(server_app_tests LABELS stress
  SOURCES
    codec_test.cc)
lignum_test_sources(server_app_tests LABELS threads
  SOURCES
    node_test.cc
    record_test.cc)
target_compile_definitions(server_app_tests PRIVATE
  LIGNUM_RECORDED_MESSAGES="${CMAKE_CURRENT_SOURCE_DIR}/recorded_messages.txt")

lignum_python_test(consumer_list TIMEOUT 120)
lignum_python_test(copy_topic TIMEOUT 120)
