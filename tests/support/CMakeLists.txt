# An in-memory cluster of Raft cores, for tests/raft/scripts and the conformance tests.
lignum_library(lignum_world
  SOURCES raft_host.cc raft_text.cc raft_cluster.cc replica_log.cc raft_invariants.cc raft_script.cc
  PUBLIC lignum_oracle)

# The main function shared by all test programs.
lignum_library(lignum_test_main
  SOURCES test_main.cc PUBLIC GTest::gmock GTest::gtest PRIVATE lignum_base)
