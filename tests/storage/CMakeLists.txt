lignum_test(sim_disk_tests
  SOURCES disk_reserve_tests.cc sim_disk_tests.cc LIBRARIES lignum_sim LABELS unit)
lignum_test(formats_tests
  SOURCES checksum_tests.cc compression_tests.cc level_tests.cc
  APART record_batch_tests.cc
  LIBRARIES lignum_formats LABELS unit)
lignum_test(files_tests
  SOURCES hard_state_tests.cc image_transfer_tests.cc posix_file_tests.cc replica_list_tests.cc
          snapshot_image_tests.cc
  APART identity_tests.cc
  LIBRARIES lignum_files lignum_sim Threads::Threads LABELS "unit;threads;proof")
lignum_test(state_store_tests
  SOURCES state_store_tests.cc LIBRARIES lignum_files leveldb::leveldb LABELS "unit;proof")

# A microbenchmark, not a test.
find_package(benchmark QUIET)
if(benchmark_FOUND)
  add_executable(formats_bench EXCLUDE_FROM_ALL formats_bench.cc)
  target_link_libraries(formats_bench PRIVATE lignum_formats benchmark::benchmark)
endif()
lignum_test(log_tests
  SOURCES log_crash_tests.cc log_flush_tests.cc log_random_tests.cc
          log_anew_tests.cc log_files_tests.cc log_read_damage_tests.cc log_repair_tests.cc log_restore_tests.cc segment_preparation_tests.cc segmented_log_tests.cc
  APART log_damage_tests.cc
  LIBRARIES lignum_log lignum_sim LABELS "unit;proof")
lignum_test(packing_tests
  SOURCES packing_tests.cc LIBRARIES lignum_scrub lignum_sim LABELS "unit;proof")
lignum_test(scrub_tests
  SOURCES scrub_tests.cc scrub_damage_tests.cc
  LIBRARIES lignum_scrub lignum_sim LABELS "unit;proof")
