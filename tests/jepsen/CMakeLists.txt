lignum_test(log_check_tests
  SOURCES agreement_check_tests.cc draft.cc history_text_tests.cc log_check_tests.cc
          reader_check_tests.cc
  APART log_check_random_tests.cc spoils.cc
  LIBRARIES lignum_check LABELS "unit;proof")
lignum_test(small_scope_tests SOURCES small_scope_tests.cc LIBRARIES lignum_explore LABELS "unit;proof")
lignum_test(runs_tests SOURCES run_process_tests.cc shrink_tests.cc LIBRARIES lignum_runs LABELS sim)
lignum_test(live_report_tests SOURCES live_report_tests.cc live_sample.cc LIBRARIES lignum_live_report LABELS unit)
