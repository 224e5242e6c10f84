lignum_test_sources(raft_tests
  SOURCES
    datadriven.cc
    golden.cc
    oracle.cc
    replay.cc
    score.cc
    step_vector.cc)
lignum_test_sources(raft_tests LABELS stress
  SOURCES
    confchange_cases_test.cc
    datadriven_test.cc
    quorum_cases_test.cc
    script_test.cc
    step_test.cc)
