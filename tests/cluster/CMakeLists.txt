# Tests of the real processes: they start build/PRESET/bin/logd and logctl.
lignum_library(lignum_cluster_support
  SOURCES ledger.cc load.cc
  PUBLIC lignum_processes lignum_vocabulary lignum_client PRIVATE fmt::fmt)

lignum_test(ledger_test
  SOURCES ledger_test.cc LIBRARIES lignum_cluster_support LABELS cluster)

if(TARGET logd)
  lignum_test(hostile_test
    SOURCES hostile_test.cc raw_peer.cc
    LIBRARIES lignum_cluster_support lignum_wire lignum_formats fmt::fmt LABELS cluster e2e)
  lignum_test(crash_test
    SOURCES crash_test.cc LIBRARIES lignum_cluster_support fmt::fmt
    LABELS cluster e2e proof threads)
  add_dependencies(hostile_test logd)
  add_dependencies(crash_test logd)
endif()

lignum_test(jepsen_words_test
  SOURCES jepsen_words_test.cc LIBRARIES lignum_cluster_support LABELS cluster)
target_compile_definitions(jepsen_words_test PRIVATE LIGNUM_BIN_DIR="${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")
add_dependencies(jepsen_words_test jepsen)

if(TARGET logd AND TARGET logctl)
  lignum_test(addresses_test
    SOURCES addresses_test.cc LIBRARIES lignum_cluster_support LABELS cluster e2e)
  lignum_test(daemon_test
    SOURCES daemon_test.cc LIBRARIES lignum_cluster_support LABELS cluster e2e)
  target_compile_definitions(daemon_test PRIVATE LIGNUM_BIN_DIR="${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")
  lignum_test(disk_test
    SOURCES disk_test.cc LIBRARIES lignum_cluster_support fmt::fmt LABELS cluster e2e)
  lignum_test(memory_test
    SOURCES memory_test.cc LIBRARIES lignum_cluster_support fmt::fmt LABELS cluster e2e)
  lignum_test(cli_test
    SOURCES cli_test.cc LIBRARIES lignum_cluster_support fmt::fmt LABELS cluster e2e)
  target_compile_definitions(cli_test PRIVATE LIGNUM_BIN_DIR="${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")
  add_dependencies(cli_test cli_verb_tests)
  lignum_test(login_test
    SOURCES login_test.cc LIBRARIES lignum_cluster_support LABELS cluster e2e)
  lignum_test(logger_test
    SOURCES logger_test.cc LIBRARIES lignum_cluster_support LABELS cluster e2e)
  lignum_test(many_streams_test
    SOURCES many_streams_test.cc raw_peer.cc
    LIBRARIES lignum_cluster_support lignum_wire LABELS cluster e2e)
  lignum_test(outcome_test
    SOURCES outcome_test.cc deaf_proxy.cc raw_peer.cc
    LIBRARIES lignum_cluster_support lignum_wire LABELS cluster e2e)
  lignum_test(restore_test
    SOURCES restore_test.cc LIBRARIES lignum_cluster_support lignum_reading fmt::fmt
    LABELS cluster e2e proof)
  target_compile_definitions(restore_test PRIVATE
    LIGNUM_BACKUPS_DIR="${CMAKE_CURRENT_SOURCE_DIR}/backups")
  lignum_test(manual_test
    SOURCES manual_test.cc LIBRARIES lignum_cluster_support LABELS cluster e2e)
  target_compile_definitions(manual_test PRIVATE
    LIGNUM_SOURCE_DIR=std::filesystem::path\("${PROJECT_SOURCE_DIR}"\))
  lignum_test(damage_test
    SOURCES damage_test.cc LIBRARIES lignum_cluster_support fmt::fmt LABELS cluster e2e)
  lignum_test(pipe_test
    SOURCES pipe_test.cc LIBRARIES lignum_cluster_support LABELS cluster e2e)
  target_compile_definitions(pipe_test PRIVATE LIGNUM_BIN_DIR="${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")
  lignum_test(follow_test
    SOURCES follow_test.cc LIBRARIES lignum_cluster_support LABELS cluster e2e)
  lignum_test(journal_test
    SOURCES journal_test.cc LIBRARIES lignum_cluster_support fmt::fmt LABELS cluster e2e)
  lignum_test(follow_proof_test
    SOURCES follow_proof_test.cc LIBRARIES lignum_cluster_support fmt::fmt LABELS cluster e2e proof)
  lignum_test(verify_test
    SOURCES verify_test.cc LIBRARIES lignum_cluster_support fmt::fmt LABELS cluster e2e)
  lignum_test(packing_test
    SOURCES packing_test.cc LIBRARIES lignum_cluster_support lignum_files fmt::fmt LABELS cluster e2e)
  lignum_test(move_test
    SOURCES move_test.cc LIBRARIES lignum_cluster_support fmt::fmt LABELS cluster e2e)
  lignum_test(live_test
    SOURCES live_test.cc LIBRARIES lignum_processes LABELS cluster e2e)
  target_compile_definitions(live_test PRIVATE LIGNUM_SOURCE_DIR="${PROJECT_SOURCE_DIR}")
  add_dependencies(live_test jepsen)
  lignum_test(failover_test
    SOURCES failover_test.cc LIBRARIES lignum_cluster_support fmt::fmt LABELS cluster e2e)
  lignum_test(secure_test
    SOURCES secure_test.cc raw_peer.cc
    LIBRARIES lignum_cluster_support lignum_tls lignum_wire fmt::fmt LABELS cluster e2e)
  lignum_test(many_nodes_test
    SOURCES many_nodes_test.cc LIBRARIES lignum_cluster_support fmt::fmt LABELS cluster e2e)
  foreach(test daemon_test disk_test cli_test damage_test failover_test
      follow_proof_test follow_test journal_test live_test logger_test
      many_nodes_test many_streams_test manual_test
      memory_test move_test
      outcome_test packing_test pipe_test restore_test secure_test verify_test)
    add_dependencies(${test} logd logctl)
  endforeach()

  find_program(PYTHON3 python3)
  if(PYTHON3 AND NOT LIGNUM_SANITIZE)
    add_test(NAME wide_read COMMAND ${PYTHON3} -B ${CMAKE_CURRENT_SOURCE_DIR}/wide_read_test.py
                                    ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
    set_tests_properties(wide_read PROPERTIES LABELS "cluster;e2e" TIMEOUT 180)
    # Skipped without SeaweedFS: the script says how to get it.
    add_test(NAME backup_s3 COMMAND ${PYTHON3} -B ${CMAKE_CURRENT_SOURCE_DIR}/s3_test.py
      ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
    set_tests_properties(backup_s3 PROPERTIES LABELS "cluster;e2e" TIMEOUT 400 SKIP_RETURN_CODE 77)
  endif()

  if(PYTHON3)
    foreach(test backup_security busy_shards lists topic_config units)
      add_test(NAME ${test} COMMAND ${PYTHON3} -B ${CMAKE_CURRENT_SOURCE_DIR}/${test}_test.py
        ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
      set_tests_properties(${test} PROPERTIES LABELS "cluster;e2e" TIMEOUT 180)
    endforeach()
    add_test(NAME systemd_units COMMAND ${PYTHON3} -B ${CMAKE_CURRENT_SOURCE_DIR}/systemd_test.py)
    set_tests_properties(systemd_units PROPERTIES LABELS cluster TIMEOUT 180 SKIP_RETURN_CODE 77)
    foreach(test Rotation MissedRotation Revocation IsolatedNode Audit)
      add_test(NAME secrets_${test} COMMAND ${PYTHON3} -B
        ${CMAKE_CURRENT_SOURCE_DIR}/secrets_test.py ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} ${test})
      set_tests_properties(secrets_${test} PROPERTIES LABELS "cluster;e2e" TIMEOUT 300)
    endforeach()
    foreach(test Membership StreamList Tunnel FollowAfterLoss)
      add_test(NAME operations_${test} COMMAND ${PYTHON3} -B
        ${CMAKE_CURRENT_SOURCE_DIR}/operations_test.py ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} ${test})
      set_tests_properties(operations_${test} PROPERTIES LABELS "cluster;e2e" TIMEOUT 300)
    endforeach()
  endif()

  add_test(NAME demo COMMAND ${PROJECT_SOURCE_DIR}/tests/cluster/demo.sh
    ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} --fast WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})
  set_tests_properties(demo PROPERTIES LABELS "cluster;e2e" TIMEOUT 180)
endif()
