lignum_library(lignum_sim
  SOURCES sim/env/sim_disk.cc sim/env/sim_disk_handles.cc sim/env/sim_inode.cc
    sim/env/sim_directory.cc sim/env/sim_disk_state.cc
  PUBLIC lignum_base lignum_formats)

# The model checker for small clusters of Raft cores.
lignum_library(lignum_explore
  SOURCES explore/cluster_state.cc explore/model_checker.cc
  PUBLIC lignum_raft PRIVATE PkgConfig::XXHASH fmt::fmt)

# The history checker. Independent of the code that it checks.
lignum_library(lignum_check
  SOURCES check/final_log.cc check/history.cc
          check/history_text.cc check/history_tokenizer.cc check/linearizability_checker.cc
          check/real_time_order_check.cc check/reader_check.cc check/violation.cc
          check/availability_checker.cc
  PUBLIC lignum_base PRIVATE fmt::fmt)

# The deterministic cluster simulator.
lignum_library(lignum_simulator
  SOURCES sim/nemesis/clock_skew.cc sim/checker/final_check.cc sim/workload/invalid_batch.cc
    sim/nemesis/membership_churn.cc sim/nemesis/log_corruption.cc
    sim/workload/retention_workload.cc sim/nemesis/sim_nemesis.cc
    sim/workload/compaction_workload.cc sim/checker/table_checker.cc
    sim/workload/growth_workload.cc sim/workload/upgrade_workload.cc
    sim/workload/placement_workload.cc sim/nemesis/node_file_corruption.cc
    sim/nemesis/partitions.cc sim/checker/message_invariants.cc sim/nemesis/quorum_loss.cc
    sim/nemesis/buggify_plan.cc sim/workload/record_registry.cc sim/checker/replica_log.cc
    sim/checker/space_checker.cc sim/nemesis/lifecycle_scenario.cc
    sim/nemesis/data_directory_rollback.cc sim/nemesis/resource_faults.cc sim/run.cc sim/run_plan.cc
    sim/checker/safety_checks.cc sim/shrink.cc sim/env/sim_client.cc sim/env/sim_network.cc
    sim/env/sim_node.cc sim/env/sim_env.cc sim/env/sim_server.cc sim/checker/determinism_checks.cc
    sim/checker/tail_order_checker.cc sim/workload/auth_workload.cc sim/workload/client_workload.cc
    sim/workload/deletion_workload.cc sim/workload/workload.cc sim/env/world.cc
    sim/workload/backup_workload.cc sim/workload/shard_move_workload.cc
    sim/workload/resuming_reader.cc sim/workload/client_workload_reads.cc
    sim/nemesis/bootstrap_scenario.cc sim/workload/document_workload.cc
    sim/checker/tier_checker.cc sim/workload/tier_workload.cc
    sim/checker/owner_checker.cc sim/kafka/classic_member.cc sim/kafka/group_member.cc
    sim/kafka/kafka_client.cc sim/kafka/kafka_fetcher.cc sim/kafka/kafka_plan.cc
    sim/kafka/kafka_producer.cc sim/kafka/kafka_workload.cc sim/kafka/incremental_member.cc
    sim/nemesis/fitness_nemesis.cc sim/nemesis/steady_fault_scenario.cc
  PUBLIC lignum_sim lignum_check lignum_restore lignum_service lignum_wire lignum_peer
    lignum_kafka lignum_client lignum_routing lignum_formats fmt::fmt)

# Child process control, shared with the tests.
lignum_library(lignum_processes FRONT_END
  SOURCES live/logd_process.cc live/process.cc
  PUBLIC lignum_base)

# Fault injection into clusters of real processes.
lignum_library(lignum_live FRONT_END
  SOURCES live/admin_operations.cc live/corruption.cc live/fault.cc live/fault_plan.cc
    live/live_nemesis.cc live/live_run.cc live/disk_and_network.cc live/logctl_append_client.cc live/reader.cc
    live/recorder.cc live/sandbox.cc live/live_cluster.cc live/workload.cc
    live/live_command.cc live/final_reads.cc live/operator.cc
    live/features/feature.cc live/features/alerts.cc live/features/backups.cc
    live/features/compaction.cc live/features/erasure.cc live/features/kafka.cc
    live/features/disk_limit.cc live/features/tier.cc
    live/features/users.cc live/features/webhook_receiver.cc live/availability_probes.cc
  PUBLIC lignum_processes lignum_check lignum_client lignum_outbound lignum_routing
  PRIVATE lignum_live_report lignum_simulator lignum_files lignum_log lignum_text Boost::json
    CLI11::CLI11 fmt::fmt)

# Preloaded into logd, so it must not depend on the other libraries.
add_library(lignum_faults SHARED live/fault_shim.cc)
target_link_libraries(lignum_faults PRIVATE lignum_flags)
set_target_properties(lignum_faults PROPERTIES
  LIBRARY_OUTPUT_DIRECTORY ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})

# Runs seeds in subprocesses and reports the results.
lignum_library(lignum_runs FRONT_END
  SOURCES seed_runner.cc seed_report.cc run_in_subprocess.cc
  PUBLIC lignum_simulator)

# The HTML report of a live run.
lignum_library(lignum_live_report FRONT_END
  SOURCES live/report.cc live/report_canvas.cc live/report_chart.cc
  PUBLIC lignum_base PRIVATE fmt::fmt)

add_executable(jepsen main.cc sim_command.cc)
target_link_libraries(jepsen PRIVATE lignum_runs lignum_explore lignum_live lignum_words CLI11::CLI11)
lignum_compile_as(jepsen front_end)
add_dependencies(jepsen lignum_faults)
