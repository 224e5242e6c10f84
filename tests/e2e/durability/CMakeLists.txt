# Crashes, failing disks, corruption and lost replies.
lignum_e2e_test(corruption_test.cc LIBRARIES fmt::fmt)
lignum_e2e_test(crash_test.cc LIBRARIES fmt::fmt LABELS stress threads)
lignum_e2e_test(disk_fault_test.cc LIBRARIES fmt::fmt)
lignum_e2e_test(unknown_outcome_test.cc LIBRARIES lignum_raw_peer)
lignum_e2e_test(verify_test.cc LIBRARIES fmt::fmt)
