# What the end-to-end tests in C++ share. The Python tests use tests/harness.
lignum_test_sources(e2e_tests
  SOURCES
    append_history.cc
    append_history_test.cc
    load_generator.cc
    raw_peer.cc
    reply_dropping_proxy.cc)
