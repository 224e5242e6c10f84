lignum_test_sources(server_app_tests
  SOURCES
    http_client.cc
    logql_blocks_test.cc
    logql_metric_test.cc
    logql_test.cc
    loki_push_test.cc
    loki_replies_test.cc
    metrics_writer_test.cc
    otlp_test.cc)
lignum_test_sources(server_app_tests LABELS threads
  SOURCES
    access_test.cc
    authenticator_test.cc
    certificate_test.cc
    dead_shards_test.cc
    http_service_test.cc
    loki_read_test.cc
    parser_slots_test.cc
    record_sender_test.cc
    repeated_push_test.cc
    request_appender_test.cc
    several_threads_test.cc)
# The WebSocket of Boost 1.83 uses std::aligned_storage, which C++23 deprecates.
target_compile_options(server_app_tests PRIVATE -Wno-deprecated-declarations)
# This test replaces operator new, which conflicts with the sanitizers.
if(NOT LIGNUM_SANITIZE)
  lignum_test(http_memory_tests
    SOURCES request_memory_test.cc http_client.cc
    LIBRARIES lignum_app LABELS slow threads)
endif()

foreach(test admin certificate_expiry corruption counts isolation logql_inputs logql_model memory
    metrics mixed_requests native_port outage pipelines proxy partial push quota recipes
    retained_memory search_limits security snippets)
  lignum_python_test(http_${test} FILE ${test}_test.py LABELS http)
endforeach()
# Seven reactors come with four HTTP threads and internal clients, on any machine.
foreach(test mixed_requests push)
  lignum_python_test(http_${test}_several_threads FILE ${test}_test.py LABELS http
    ENVIRONMENT LOGD_REACTOR_THREADS=7)
endforeach()
foreach(test console console_features console_logql many_streams page)
  lignum_python_test(http_${test} FILE ${test}_test.py LABELS http TIMEOUT 400)
endforeach()
foreach(test order limits_of_counts limits_of_memory)
  lignum_python_test(http_loki_${test} FILE loki_api_test.py LABELS http ARGS -k test_${test})
endforeach()
lignum_python_test(http_loki_parameters FILE loki_api_test.py LABELS http
  ARGS -k "not test_order and not test_limits")
foreach(test differential reference)
  lignum_python_test(http_${test} FILE ${test}_test.py LABELS http stress TIMEOUT 600)
endforeach()
