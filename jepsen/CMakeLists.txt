
lignum_library(lignum_sim
  SOURCES sim/sim_disk.cc sim/sim_handles.cc sim/sim_inode.cc sim/sim_tree.cc
          sim/sim_world.cc
  PUBLIC lignum_vocabulary lignum_formats)

# Every order of events of a small cluster of cores.
lignum_library(lignum_explore
  SOURCES explore/cluster_state.cc explore/small_scope.cc
  PUBLIC lignum_raft PRIVATE PkgConfig::XXHASH fmt::fmt)

# The judge of what a run saw: pure, and apart from what it judges.
lignum_library(lignum_check
  SOURCES check/final_log.cc check/history.cc
          check/history_text.cc check/history_words.cc check/log_check.cc
          check/order_sweep.cc check/reader_check.cc check/violation.cc
  PUBLIC lignum_vocabulary)

# Whole clusters in virtual time.
lignum_library(lignum_simulator
  SOURCES sim/astray_clocks.cc sim/audit.cc sim/broken_batch.cc sim/churn.cc sim/damage.cc sim/dated_stream.cc sim/faults.cc sim/growth.cc sim/node_files.cc sim/partitions.cc sim/promise_checks.cc sim/quorum_loss.cc sim/rare_paths.cc sim/record_book.cc sim/replica_log.cc sim/rollback.cc sim/shortages.cc
          sim/run.cc sim/run_plan.cc sim/safety_checks.cc sim/shrink.cc sim/sim_client.cc sim/sim_network.cc
          sim/sim_node.cc sim/sim_ports.cc sim/sim_server.cc sim/state_checks.cc sim/tail_witness.cc sim/tenant.cc
          sim/user.cc sim/user_trims.cc sim/workload.cc sim/world.cc
  APART
    sim/backups.cc
    sim/moves.cc
    sim/wanderer.cc
    sim/user_reads.cc
  PUBLIC lignum_sim lignum_check lignum_restore lignum_service lignum_wire lignum_peer lignum_client lignum_routing
         lignum_formats fmt::fmt)

# Real processes, which the tests start, too.
lignum_library(lignum_processes
  SOURCES live/node.cc live/process.cc
  PUBLIC lignum_vocabulary)

# Clusters of real processes.
lignum_library(lignum_live
  SOURCES live/catalogue_faults.cc live/damage.cc live/fault.cc live/fault_plan.cc
          live/injector.cc live/live_run.cc live/devices.cc live/pipe.cc live/reader.cc live/recorder.cc live/room.cc live/site.cc
          live/workload.cc
  APART live/live_command.cc
  PUBLIC lignum_processes lignum_check lignum_client lignum_routing
  PRIVATE lignum_live_report lignum_simulator lignum_text CLI11::CLI11 fmt::fmt)

# Preloaded into logd, so it must not need the rest.
add_library(lignum_faults SHARED live/fault_shim.cc)
target_link_libraries(lignum_faults PRIVATE lignum_flags)
set_target_properties(lignum_faults PROPERTIES
  LIBRARY_OUTPUT_DIRECTORY ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})

# Runs in processes of their own, one or many, and what is told of them.
lignum_library(lignum_runs
  SOURCES seed_farm.cc seed_report.cc single_run.cc
  PUBLIC lignum_simulator)

# The page about a run against a real cluster.
lignum_library(lignum_live_report
  SOURCES live/report.cc live/report_canvas.cc live/report_drawing.cc
  PUBLIC lignum_vocabulary PRIVATE fmt::fmt)

add_executable(jepsen main.cc sim_command.cc)
target_link_libraries(jepsen PRIVATE lignum_runs lignum_explore lignum_live lignum_words CLI11::CLI11)
add_dependencies(jepsen lignum_faults)
