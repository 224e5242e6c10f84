# Benchmarks. They are built on request and run by hand; .ci/run --full checks that they compile.
add_executable(logger_bench EXCLUDE_FROM_ALL logger_bench.cc)
target_link_libraries(logger_bench PRIVATE lignum_flags lignum_client fmt::fmt)

add_executable(rpc_bench EXCLUDE_FROM_ALL rpc_bench.cc)
target_link_libraries(rpc_bench PRIVATE lignum_raw_client lignum_rpc fmt::fmt)

add_executable(kafka_bench EXCLUDE_FROM_ALL kafka_bench.cc)
target_link_libraries(kafka_bench PRIVATE lignum_flags lignum_kafka lignum_client fmt::fmt)

add_executable(columns_bench EXCLUDE_FROM_ALL columns_bench.cc)
target_link_libraries(columns_bench PRIVATE
  lignum_flags lignum_column_search lignum_search lignum_files fmt::fmt)

find_package(benchmark QUIET)
if(benchmark_FOUND)
  add_executable(core_bench EXCLUDE_FROM_ALL core_bench.cc)
  target_link_libraries(core_bench PRIVATE lignum_raft benchmark::benchmark)
  add_executable(formats_bench EXCLUDE_FROM_ALL formats_bench.cc)
  target_link_libraries(formats_bench PRIVATE lignum_formats benchmark::benchmark)
endif()
