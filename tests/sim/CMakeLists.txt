lignum_test(sim_parts_tests
  SOURCES committed_log_tests.cc event_queue_tests.cc partitions_tests.cc record_value_tests.cc sim_network_tests.cc
          tail_witness_tests.cc
  LIBRARIES lignum_simulator LABELS unit)
lignum_test(simulator_tests SOURCES damage_runs_tests.cc simulator_tests.cc LIBRARIES lignum_simulator LABELS sim)

# Seeds that failed once.
add_test(NAME Simulator.Corpus
  COMMAND jepsen sim --corpus ${CMAKE_CURRENT_SOURCE_DIR}/corpus.txt)
set_tests_properties(Simulator.Corpus PROPERTIES LABELS sim TIMEOUT 900 COST 300)

# Ctrl-C after what is time enough to start, of what would take days.
add_test(NAME Simulator.Interrupted
  COMMAND timeout --signal INT 3 $<TARGET_FILE:jepsen> sim --seeds 1..1000000 --jobs 2)
set_tests_properties(Simulator.Interrupted PROPERTIES LABELS sim
  PASS_REGULAR_EXPRESSION "^interrupted, after [0-9]+ seeds, 0 failed")
