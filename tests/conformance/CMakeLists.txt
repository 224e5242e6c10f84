lignum_library(lignum_oracle SOURCES datadriven.cc oracle.cc PUBLIC lignum_raft)
lignum_test(conformance_tests
  SOURCES confchange_cases_tests.cc datadriven_tests.cc golden.cc replay.cc
          score.cc script_tests.cc step_tests.cc
  APART quorum_cases_tests.cc step_vector.cc
  LIBRARIES lignum_oracle lignum_world Boost::json LABELS "unit;proof")
