lignum_test(kafka_tests
  SOURCES codec_test.cc
  LIBRARIES lignum_kafka fmt::fmt
  LABELS unit stress)
target_compile_definitions(kafka_tests PRIVATE
  LIGNUM_RECORDED_MESSAGES="${CMAKE_CURRENT_SOURCE_DIR}/recorded_messages.txt")

lignum_test(kafka_session_tests
  SOURCES failover_test.cc order_test.cc session_test.cc tier_test.cc
  LIBRARIES lignum_kafka lignum_client lignum_peer lignum_restore lignum_sim LABELS server)
lignum_test(kafka_node_tests
  SOURCES node_test.cc record_test.cc
  LIBRARIES lignum_app lignum_kafka lignum_client lignum_formats fmt::fmt LABELS server threads)

lignum_python_test(consumer_list LABELS server TIMEOUT 120)
lignum_python_test(copy_topic LABELS server TIMEOUT 120)
