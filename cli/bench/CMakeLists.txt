# The load generator of `logctl bench`, and the baseline that it compares against.
lignum_library(lignum_bench FRONT_END
  SOURCES
    baseline_disk.cc
    baseline_benchmark.cc
    baseline_server.cc
    load_generator.cc
    workload.cc
  PUBLIC lignum_client lignum_wire lignum_files Threads::Threads
  PRIVATE fmt::fmt)
