# Benchmarks. They are built on request and run by hand; .ci/run --full checks that they compile.
add_executable(logger_bench EXCLUDE_FROM_ALL logger_bench.cc)
target_link_libraries(logger_bench PRIVATE lignum_client)

add_executable(rpc_bench EXCLUDE_FROM_ALL rpc_bench.cc)
target_link_libraries(rpc_bench PRIVATE lignum_raw_client lignum_net)

add_executable(kafka_bench EXCLUDE_FROM_ALL kafka_bench.cc)
target_link_libraries(kafka_bench PRIVATE lignum_service)

add_executable(columns_bench EXCLUDE_FROM_ALL columns_bench.cc)
target_link_libraries(columns_bench PRIVATE lignum_service)

find_package(benchmark QUIET)
if(benchmark_FOUND)
  add_executable(core_bench EXCLUDE_FROM_ALL core_bench.cc)
  target_link_libraries(core_bench PRIVATE lignum_raft benchmark::benchmark)
  add_executable(formats_bench EXCLUDE_FROM_ALL formats_bench.cc)
  target_link_libraries(formats_bench PRIVATE lignum_formats benchmark::benchmark)
endif()

# Sanitizers replace malloc, and make system calls of their own.
if(NOT LIGNUM_SANITIZE)
  add_library(append_cost_shim MODULE append_cost_shim.cc)
  target_link_libraries(append_cost_shim PRIVATE lignum_flags)
  set_target_properties(append_cost_shim PROPERTIES
    LIBRARY_OUTPUT_DIRECTORY ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
  lignum_python_test(append_cost TIMEOUT 600)
endif()

# A short run of the benchmark is also a test.
add_test(NAME disk_limit_load WORKING_DIRECTORY ${PROJECT_SOURCE_DIR}
  COMMAND ${PYTHON3} -Bm tests.bench.disk_limit_bench ${CMAKE_RUNTIME_OUTPUT_DIRECTORY}
    --disk-mib 320 --groups 2 --total-mb 360 --protected-mb 36 --rate-mb 12 --min-age 3s
    --search-index false)
set_tests_properties(disk_limit_load PROPERTIES LABELS e2e TIMEOUT 400 SKIP_RETURN_CODE 77)
