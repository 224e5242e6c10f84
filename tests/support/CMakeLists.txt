# An in-memory cluster of Raft cores, for tests/raft/scripts and the conformance tests.
lignum_test_sources(raft_tests
  SOURCES
    raft_cluster.cc
    raft_host.cc
    raft_invariants.cc
    raft_script.cc
    raft_text.cc
    replica_log.cc)

# The main function shared by all test programs.
lignum_library(lignum_test_main
  SOURCES test_main.cc PUBLIC GTest::gmock GTest::gtest PRIVATE lignum_base)

# ./dev builds this first, and preloads it into the compiler.
add_library(huge_pages MODULE EXCLUDE_FROM_ALL huge_pages.cc)
target_link_options(huge_pages PRIVATE -nostdlib++)
set_target_properties(huge_pages PROPERTIES LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/preload)
