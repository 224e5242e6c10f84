lignum_library(lignum_oracle SOURCES datadriven.cc oracle.cc PUBLIC lignum_raft)
lignum_test(conformance_tests
  SOURCES confchange_cases_test.cc datadriven_test.cc golden.cc replay.cc score.cc script_test.cc
    step_test.cc quorum_cases_test.cc step_vector.cc
  LIBRARIES lignum_oracle lignum_world Boost::json LABELS "unit;stress")
