# The jepsen program itself.
lignum_test_sources(e2e_tests
  SOURCES
    jepsen_cli_test.cc
    jepsen_live_test.cc)
