# The simulated disk, which the tests of storage/ use too.
lignum_library(lignum_sim
  SOURCES
    sim/env/sim_directory.cc
    sim/env/sim_disk.cc
    sim/env/sim_disk_handles.cc
    sim/env/sim_disk_state.cc
    sim/env/sim_inode.cc
  PUBLIC lignum_formats)

# The deterministic cluster simulator, the history checker and the model checker.
lignum_library(lignum_simulator
  SOURCES
    check/availability_checker.cc
    check/final_log.cc
    check/history.cc
    check/history_text.cc
    check/history_tokenizer.cc
    check/linearizability_checker.cc
    check/reader_check.cc
    check/real_time_order_check.cc
    check/violation.cc
    explore/cluster_state.cc
    explore/model_checker.cc
    sim/checker/determinism_checks.cc
    sim/checker/final_check.cc
    sim/checker/message_invariants.cc
    sim/checker/owner_checker.cc
    sim/checker/replica_log.cc
    sim/checker/safety_checks.cc
    sim/checker/space_checker.cc
    sim/checker/table_checker.cc
    sim/checker/tail_order_checker.cc
    sim/checker/tier_checker.cc
    sim/env/sim_client.cc
    sim/env/sim_env.cc
    sim/env/sim_network.cc
    sim/env/sim_node.cc
    sim/env/sim_server.cc
    sim/env/world.cc
    sim/kafka/classic_member.cc
    sim/kafka/group_member.cc
    sim/kafka/incremental_member.cc
    sim/kafka/kafka_client.cc
    sim/kafka/kafka_fetcher.cc
    sim/kafka/kafka_plan.cc
    sim/kafka/kafka_producer.cc
    sim/kafka/kafka_workload.cc
    sim/nemesis/bootstrap_scenario.cc
    sim/nemesis/buggify_plan.cc
    sim/nemesis/clock_skew.cc
    sim/nemesis/data_directory_rollback.cc
    sim/nemesis/fitness_nemesis.cc
    sim/nemesis/lifecycle_scenario.cc
    sim/nemesis/log_corruption.cc
    sim/nemesis/membership_churn.cc
    sim/nemesis/node_file_corruption.cc
    sim/nemesis/partitions.cc
    sim/nemesis/quorum_loss.cc
    sim/nemesis/resource_faults.cc
    sim/nemesis/sim_nemesis.cc
    sim/nemesis/steady_fault_scenario.cc
    sim/run.cc
    sim/run_plan.cc
    sim/shrink.cc
    sim/workload/auth_workload.cc
    sim/workload/backup_workload.cc
    sim/workload/client_workload.cc
    sim/workload/client_workload_reads.cc
    sim/workload/compaction_workload.cc
    sim/workload/deletion_workload.cc
    sim/workload/document_workload.cc
    sim/workload/growth_workload.cc
    sim/workload/invalid_batch.cc
    sim/workload/placement_workload.cc
    sim/workload/record_registry.cc
    sim/workload/resuming_reader.cc
    sim/workload/retention_workload.cc
    sim/workload/shard_move_workload.cc
    sim/workload/tier_workload.cc
    sim/workload/upgrade_workload.cc
    sim/workload/workload.cc
  PUBLIC lignum_service lignum_sim
  PRIVATE PkgConfig::XXHASH)

# Child process control, shared with the tests.
lignum_library(lignum_processes KIND front_end
  SOURCES live/logd_process.cc live/process.cc
  PUBLIC lignum_base)

# All of jepsen except main: its commands, and fault injection into clusters of real processes.
lignum_library(lignum_jepsen KIND front_end
  SOURCES
    live/admin_operations.cc
    live/availability_probes.cc
    live/corruption.cc
    live/disk_and_network.cc
    live/fault.cc
    live/fault_plan.cc
    live/features/alerts.cc
    live/features/backups.cc
    live/features/compaction.cc
    live/features/disk_limit.cc
    live/features/erasure.cc
    live/features/feature.cc
    live/features/kafka.cc
    live/features/tier.cc
    live/features/users.cc
    live/features/webhook_receiver.cc
    live/final_reads.cc
    live/live_cluster.cc
    live/live_command.cc
    live/live_nemesis.cc
    live/live_run.cc
    live/logctl_append_client.cc
    live/operator.cc
    live/reader.cc
    live/recorder.cc
    live/report.cc
    live/report_canvas.cc
    live/report_chart.cc
    live/sandbox.cc
    live/workload.cc
    run_in_subprocess.cc
    seed_report.cc
    seed_runner.cc
    sim_command.cc
  PUBLIC lignum_processes lignum_simulator
  PRIVATE lignum_app lignum_cli CLI11::CLI11)
# The simulator spends an eighth of its time in glibc's allocator. Sanitizers bring their own.
if(NOT LIGNUM_SANITIZE)
  find_library(MIMALLOC_LIBRARY mimalloc REQUIRED)
  target_link_libraries(lignum_jepsen PUBLIC ${MIMALLOC_LIBRARY})
endif()

# Preloaded into logd, so it must not depend on the other libraries.
add_library(lignum_faults SHARED live/fault_shim.cc)
target_link_libraries(lignum_faults PRIVATE lignum_flags)
set_target_properties(lignum_faults PROPERTIES
  LIBRARY_OUTPUT_DIRECTORY ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})

add_executable(jepsen main.cc)
target_link_libraries(jepsen PRIVATE lignum_jepsen)
lignum_compile_as(jepsen front_end)
add_dependencies(jepsen lignum_faults)
