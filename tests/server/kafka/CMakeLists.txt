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

find_program(PYTHON3 python3)
if(PYTHON3 AND TARGET logd AND TARGET logctl)
  foreach(test consumer_list copy_topic)
    add_test(NAME ${test} COMMAND ${PYTHON3} -B ${CMAKE_CURRENT_SOURCE_DIR}/${test}_test.py
      ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
    set_tests_properties(${test} PROPERTIES LABELS "server;e2e" TIMEOUT 120)
  endforeach()
endif()
