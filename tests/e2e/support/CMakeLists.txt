# What the end-to-end tests in C++ share. The Python tests use tests/harness.
lignum_library(lignum_cluster_support
  SOURCES append_history.cc load_generator.cc
  PUBLIC lignum_processes lignum_base lignum_client PRIVATE fmt::fmt)
lignum_library(lignum_raw_peer
  SOURCES raw_peer.cc reply_dropping_proxy.cc PUBLIC lignum_cluster_support lignum_wire)

lignum_test(append_history_test
  SOURCES append_history_test.cc LIBRARIES lignum_cluster_support LABELS e2e)
