# What `logctl bench` measures with, and the bare limit it measures against.
lignum_library(lignum_bench
  SOURCES
    limit_disk.cc
    limit_rig.cc
    limit_server.cc
    node_load.cc
    workload.cc
  PUBLIC lignum_client lignum_wire lignum_files Threads::Threads
  PRIVATE fmt::fmt)
