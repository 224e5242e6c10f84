# Crashes, failing disks, corruption and lost replies.
lignum_test_sources(e2e_tests
  SOURCES
    corruption_test.cc
    disk_fault_test.cc
    unknown_outcome_test.cc
    verify_test.cc)
lignum_test_sources(e2e_tests LABELS stress threads
  SOURCES
    crash_test.cc)
