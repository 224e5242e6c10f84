lignum_test(http_formats_tests
  SOURCES logql_test.cc loki_push_test.cc loki_replies_test.cc metrics_writer_test.cc
    logql_blocks_test.cc logql_metric_test.cc otlp_test.cc
  LIBRARIES lignum_column_search lignum_http_formats lignum_log lignum_query LABELS unit)
lignum_test(http_service_tests
  SOURCES access_test.cc certificate_test.cc authenticator_test.cc http_service_test.cc
    loki_read_test.cc record_sender_test.cc repeated_push_test.cc http_client.cc
    parser_slots_test.cc request_appender_test.cc dead_shards_test.cc several_threads_test.cc
  LIBRARIES lignum_app lignum_formats fmt::fmt
  LABELS server threads)
# The WebSocket of Boost 1.83 uses std::aligned_storage, which C++23 deprecates.
target_compile_options(http_service_tests PRIVATE -Wno-deprecated-declarations)
# This test replaces operator new, which conflicts with the sanitizers.
if(NOT LIGNUM_SANITIZE)
  lignum_test(http_memory_tests
    SOURCES request_memory_test.cc http_client.cc
    LIBRARIES lignum_app lignum_formats fmt::fmt LABELS server threads)
endif()

# These scripts need only Python's standard library.
find_program(PYTHON3 python3)
if(PYTHON3 AND TARGET logd)
  foreach(test admin certificate_expiry console console_features corruption counts isolation
      logql_inputs logql_model many_streams memory metrics mixed_requests native_port outage page pipelines proxy
      partial push quota recipes retained_memory search_limits security snippets)
    add_test(NAME http_${test}
      COMMAND ${PYTHON3} -B ${CMAKE_CURRENT_SOURCE_DIR}/${test}_test.py ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
    set_tests_properties(http_${test} PROPERTIES LABELS "http;e2e" TIMEOUT 300)
  endforeach()
  # Seven reactors come with four HTTP threads and internal clients, on any machine.
  foreach(test mixed_requests push)
    add_test(NAME http_${test}_several_threads
      COMMAND ${PYTHON3} -B ${CMAKE_CURRENT_SOURCE_DIR}/${test}_test.py ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
    set_tests_properties(http_${test}_several_threads PROPERTIES
      LABELS "http;e2e" TIMEOUT 300 ENVIRONMENT LOGD_REACTOR_THREADS=7)
  endforeach()
  set_tests_properties(http_console http_console_features http_many_streams http_page PROPERTIES
    TIMEOUT 400 SKIP_RETURN_CODE 77)
  foreach(checks order "parameters;index;tenants;tail" limits_of_counts limits_of_memory)
    list(GET checks 0 name)
    add_test(NAME http_loki_${name}
      COMMAND ${PYTHON3} -B ${CMAKE_CURRENT_SOURCE_DIR}/loki_api_test.py ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} ${checks})
    set_tests_properties(http_loki_${name} PROPERTIES LABELS "http;e2e" TIMEOUT 300)
  endforeach()
  foreach(test differential reference)
    add_test(NAME http_${test}
      COMMAND ${PYTHON3} -B ${CMAKE_CURRENT_SOURCE_DIR}/${test}_test.py ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
    set_tests_properties(http_${test} PROPERTIES LABELS "http;e2e;stress" TIMEOUT 600)
  endforeach()
endif()
