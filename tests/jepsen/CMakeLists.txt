lignum_test(jepsen_tests LIBRARIES lignum_jepsen)
lignum_test_sources(jepsen_tests
  SOURCES
    check/history_builder.cc
    check/history_mutations.cc
    live/report_test.cc
    live/sample_timeline.cc
    sim/committed_log_test.cc
    sim/event_queue_test.cc
    sim/owner_checker_test.cc
    sim/partitions_test.cc
    sim/record_registry_test.cc
    sim/sim_disk_test.cc
    sim/sim_network_test.cc
    sim/tail_order_checker_test.cc
    sim/tier_checker_test.cc)
lignum_test_sources(jepsen_tests LABELS sim
  SOURCES
    seed_runner_test.cc
    sim/corruption_runs_test.cc
    sim/shrink_test.cc
    sim/simulator_test.cc
    sim/tier_year_test.cc)
lignum_test_sources(jepsen_tests LABELS stress
  SOURCES
    check/agreement_check_test.cc
    check/availability_checker_test.cc
    check/history_text_test.cc
    check/linearizability_checker_test.cc
    check/log_check_random_test.cc
    check/reader_check_test.cc
    explore/model_checker_test.cc)

# Regression seeds, in tests of ten, so that they run in parallel.
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS sim/corpus.txt)
file(READ sim/corpus.txt corpus)
string(REGEX REPLACE "#[^\n]*" "" corpus "${corpus}")
string(REGEX MATCHALL "[0-9]+" corpus "${corpus}")
list(LENGTH corpus count)
math(EXPR last "${count} - 1")
foreach(first RANGE 0 ${last} 10)
  list(SUBLIST corpus ${first} 10 seeds)
  list(JOIN seeds "\n" seeds)
  set(part ${CMAKE_CURRENT_BINARY_DIR}/corpus_${first}.txt)
  file(CONFIGURE OUTPUT ${part} CONTENT "${seeds}\n")
  add_test(NAME Simulator.Corpus.${first} COMMAND jepsen sim --corpus ${part})
  set_tests_properties(Simulator.Corpus.${first} PROPERTIES LABELS "sim;slow" TIMEOUT 1200 COST 30)
endforeach()

add_test(NAME Simulator.Documents COMMAND jepsen sim --lifecycle --seeds 100..105)
set_tests_properties(Simulator.Documents PROPERTIES LABELS "sim;slow" TIMEOUT 600
  PASS_REGULAR_EXPRESSION "6 seeds, 0 failed.*document changed")

# The runs must really offload records, and read them back.
add_test(NAME Simulator.Tier COMMAND jepsen sim --tier --seeds 1..10)
add_test(NAME Simulator.TierOnSmallDisks COMMAND jepsen sim --tier --lifecycle --seeds 1..6)
set_tests_properties(Simulator.Tier Simulator.TierOnSmallDisks PROPERTIES LABELS sim TIMEOUT 600
  PASS_REGULAR_EXPRESSION " seeds, 0 failed.*tier read by a node")

# Each of the 15 pairs of six background jobs must have been at work on one node within a second.
add_test(NAME Simulator.JobsMeet COMMAND jepsen sim --lifecycle --seeds 1..20)
string(REPEAT " meets [^\n]*" 15 every_pair)
set_tests_properties(Simulator.JobsMeet PROPERTIES LABELS "sim;slow" TIMEOUT 600
  PASS_REGULAR_EXPRESSION "20 seeds, 0 failed.*${every_pair}")

# Any ten consecutive seeds inject every kind of fault.
add_test(NAME Simulator.SteadyFaults COMMAND jepsen sim --steady --seeds 1..20)
set_tests_properties(Simulator.SteadyFaults PROPERTIES LABELS sim TIMEOUT 600)

# Sends SIGINT, after enough time to start, to a run that would take days.
add_test(NAME Simulator.Interrupted
  COMMAND timeout --signal INT 3 $<TARGET_FILE:jepsen> sim --seeds 1..1000000 --jobs 2)
set_tests_properties(Simulator.Interrupted PROPERTIES LABELS sim
  PASS_REGULAR_EXPRESSION "^interrupted, after [0-9]+ seeds, 0 failed")
