# End-to-end tests with real processes: they start build/PRESET/bin/logd and logctl.
lignum_library(lignum_cluster_support
  SOURCES append_history.cc load_generator.cc
  PUBLIC lignum_processes lignum_base lignum_client PRIVATE fmt::fmt)

lignum_test(append_history_test
  SOURCES append_history_test.cc LIBRARIES lignum_cluster_support LABELS e2e)

if(TARGET logd)
  lignum_test(hostile_client_test
    SOURCES hostile_client_test.cc raw_peer.cc
    LIBRARIES lignum_cluster_support lignum_wire lignum_formats fmt::fmt LABELS e2e)
  lignum_test(crash_test
    SOURCES crash_test.cc LIBRARIES lignum_cluster_support fmt::fmt
    LABELS e2e stress threads)
  add_dependencies(hostile_client_test logd)
  add_dependencies(crash_test logd)
endif()

lignum_test(jepsen_cli_test
  SOURCES jepsen_cli_test.cc LIBRARIES lignum_cluster_support LABELS e2e)
target_compile_definitions(jepsen_cli_test PRIVATE LIGNUM_BIN_DIR="${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")
add_dependencies(jepsen_cli_test jepsen)

if(TARGET logd AND TARGET logctl)
  lignum_test(address_change_test
    SOURCES address_change_test.cc LIBRARIES lignum_cluster_support LABELS e2e)
  lignum_test(daemon_test
    SOURCES daemon_test.cc LIBRARIES lignum_cluster_support LABELS e2e)
  target_compile_definitions(daemon_test PRIVATE LIGNUM_BIN_DIR="${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")
  lignum_test(disk_fault_test
    SOURCES disk_fault_test.cc LIBRARIES lignum_cluster_support fmt::fmt LABELS e2e)
  lignum_test(memory_limit_test
    SOURCES memory_limit_test.cc LIBRARIES lignum_cluster_support fmt::fmt LABELS e2e)
  lignum_test(cli_test
    SOURCES cli_test.cc LIBRARIES lignum_cluster_support fmt::fmt LABELS e2e)
  target_compile_definitions(cli_test PRIVATE LIGNUM_BIN_DIR="${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")
  add_dependencies(cli_test cli_command_tests)
  lignum_test(login_test
    SOURCES login_test.cc LIBRARIES lignum_cluster_support LABELS e2e)
  lignum_test(logger_test
    SOURCES logger_test.cc LIBRARIES lignum_cluster_support LABELS e2e)
  lignum_test(consumer_cursor_test
    SOURCES consumer_cursor_test.cc LIBRARIES lignum_cluster_support LABELS e2e)
  add_dependencies(consumer_cursor_test logd)
  lignum_test(many_streams_test
    SOURCES many_streams_test.cc raw_peer.cc
    LIBRARIES lignum_cluster_support lignum_wire LABELS e2e)
  lignum_test(unknown_outcome_test
    SOURCES unknown_outcome_test.cc reply_dropping_proxy.cc raw_peer.cc
    LIBRARIES lignum_cluster_support lignum_wire LABELS e2e)
  lignum_test(restore_test
    SOURCES restore_test.cc LIBRARIES lignum_cluster_support lignum_tail fmt::fmt
    LABELS e2e stress)
  target_compile_definitions(restore_test PRIVATE
    LIGNUM_BACKUPS_DIR="${CMAKE_CURRENT_SOURCE_DIR}/backups")
  lignum_test(docs_test
    SOURCES docs_test.cc LIBRARIES lignum_cluster_support LABELS e2e)
  target_compile_definitions(docs_test PRIVATE
    LIGNUM_SOURCE_DIR=std::filesystem::path\("${PROJECT_SOURCE_DIR}"\))
  lignum_test(corruption_test
    SOURCES corruption_test.cc LIBRARIES lignum_cluster_support fmt::fmt LABELS e2e)
  lignum_test(append_pipe_test
    SOURCES append_pipe_test.cc LIBRARIES lignum_cluster_support LABELS e2e)
  target_compile_definitions(append_pipe_test PRIVATE LIGNUM_BIN_DIR="${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")
  lignum_test(follow_test
    SOURCES follow_test.cc LIBRARIES lignum_cluster_support LABELS e2e)
  lignum_test(follow_journal_test
    SOURCES follow_journal_test.cc LIBRARIES lignum_cluster_support fmt::fmt LABELS e2e)
  lignum_test(follow_stress_test
    SOURCES follow_stress_test.cc LIBRARIES lignum_cluster_support fmt::fmt LABELS e2e stress)
  lignum_test(verify_test
    SOURCES verify_test.cc LIBRARIES lignum_cluster_support fmt::fmt LABELS e2e)
  lignum_test(compressed_segment_test
    SOURCES compressed_segment_test.cc
    LIBRARIES lignum_cluster_support fmt::fmt
    LABELS e2e)
  lignum_test(shard_move_test
    SOURCES shard_move_test.cc LIBRARIES lignum_cluster_support fmt::fmt LABELS e2e)
  lignum_test(jepsen_live_test
    SOURCES jepsen_live_test.cc LIBRARIES lignum_processes LABELS e2e)
  target_compile_definitions(jepsen_live_test PRIVATE LIGNUM_SOURCE_DIR="${PROJECT_SOURCE_DIR}")
  add_dependencies(jepsen_live_test jepsen)
  lignum_test(failover_test
    SOURCES failover_test.cc LIBRARIES lignum_cluster_support fmt::fmt LABELS e2e)
  lignum_test(security_test
    SOURCES security_test.cc raw_peer.cc
    LIBRARIES lignum_cluster_support lignum_tls lignum_wire fmt::fmt LABELS e2e)
  lignum_test(many_nodes_test
    SOURCES many_nodes_test.cc LIBRARIES lignum_cluster_support fmt::fmt LABELS e2e)
  foreach(test daemon_test disk_fault_test cli_test corruption_test failover_test
      follow_stress_test follow_test follow_journal_test jepsen_live_test logger_test
      many_nodes_test many_streams_test docs_test memory_limit_test shard_move_test
      unknown_outcome_test compressed_segment_test append_pipe_test restore_test security_test
      verify_test address_change_test login_test)
    add_dependencies(${test} logd logctl)
  endforeach()

  find_program(PYTHON3 python3)
  if(PYTHON3 AND NOT LIGNUM_SANITIZE)
    add_test(NAME wide_read COMMAND ${PYTHON3} -B ${CMAKE_CURRENT_SOURCE_DIR}/wide_read_test.py
                                    ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
    set_tests_properties(wide_read PROPERTIES LABELS e2e TIMEOUT 180)
    add_test(NAME scale COMMAND ${PYTHON3} -B ${CMAKE_CURRENT_SOURCE_DIR}/scale_test.py
      ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
    set_tests_properties(scale PROPERTIES LABELS e2e TIMEOUT 1200)
    add_test(NAME s3_roles COMMAND ${PYTHON3} -B ${CMAKE_CURRENT_SOURCE_DIR}/s3_roles_test.py
      ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
    set_tests_properties(s3_roles PROPERTIES LABELS e2e TIMEOUT 120)
    # Skipped without SeaweedFS; see the script for installation instructions.
    add_test(NAME backup_s3 COMMAND ${PYTHON3} -B ${CMAKE_CURRENT_SOURCE_DIR}/s3_test.py
      ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
    add_test(NAME tier_s3 COMMAND ${PYTHON3} -B ${CMAKE_CURRENT_SOURCE_DIR}/tier_s3_test.py
      ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
    add_test(NAME tier_console COMMAND ${PYTHON3} -B ${CMAKE_CURRENT_SOURCE_DIR}/tier_console_test.py
      ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
    add_test(NAME tutorial COMMAND ${PYTHON3} -B ${CMAKE_CURRENT_SOURCE_DIR}/tutorial_test.py
      ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
    set_tests_properties(backup_s3 tier_console tier_s3 tutorial PROPERTIES
      LABELS e2e TIMEOUT 400 SKIP_RETURN_CODE 77)
  endif()

  if(PYTHON3)
    foreach(test backup_security busy_shards disk_limit divert erase follow_namespaces growth large_search
        list_permissions mask peers pipelines ready search_progress server_logs sharing tenants topic_config units
        planned_restart slow_names
        core_dumps crashes fields threads external_clients follow_archives follow_config follow_split_lines
        follow_pods tier_readers tier_settings undo)
      add_test(NAME ${test} COMMAND ${PYTHON3} -B ${CMAKE_CURRENT_SOURCE_DIR}/${test}_test.py
        ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
      set_tests_properties(${test} PROPERTIES LABELS e2e TIMEOUT 180)
    endforeach()
    add_test(NAME compaction COMMAND ${PYTHON3} -B ${CMAKE_CURRENT_SOURCE_DIR}/compaction_test.py
      ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
    set_tests_properties(compaction PROPERTIES LABELS e2e TIMEOUT 300)
    add_test(NAME disk_limit_load COMMAND ${PYTHON3} -B
      ${PROJECT_SOURCE_DIR}/tests/bench/disk_limit_bench.py ${CMAKE_RUNTIME_OUTPUT_DIRECTORY}
      --disk-mib 320 --groups 2 --total-mb 360 --protected-mb 36 --rate-mb 12 --min-age 3s
      --search-index false)
    set_tests_properties(disk_limit_load PROPERTIES LABELS e2e TIMEOUT 400 SKIP_RETURN_CODE 77)
    # sso_People is skipped without oidc-provider; see the script for installation instructions.
    foreach(test Expiry People Programs Proxies)
      add_test(NAME sso_${test} COMMAND ${PYTHON3} -B ${CMAKE_CURRENT_SOURCE_DIR}/sso_test.py
        ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} ${test})
      set_tests_properties(sso_${test} PROPERTIES LABELS e2e TIMEOUT 300 SKIP_RETURN_CODE 77)
    endforeach()
    # sso_keycloak is skipped without KEYCLOAK_HOME.
    foreach(test sso_keycloak sso_provider)
      add_test(NAME ${test} COMMAND ${PYTHON3} -B ${CMAKE_CURRENT_SOURCE_DIR}/${test}_test.py
        ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
      set_tests_properties(${test} PROPERTIES LABELS e2e TIMEOUT 900 SKIP_RETURN_CODE 77)
    endforeach()
    # Debian installs python3-jsonschema for its own interpreter, which may not be the first in PATH.
    find_program(SYSTEM_PYTHON3 python3 HINTS /usr/bin)
    add_test(NAME http_openapi COMMAND ${SYSTEM_PYTHON3} -B ${CMAKE_CURRENT_SOURCE_DIR}/openapi_test.py
      ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
    set_tests_properties(http_openapi PROPERTIES LABELS "http;e2e" TIMEOUT 300 SKIP_RETURN_CODE 77)
    add_test(NAME systemd_units COMMAND ${PYTHON3} -B ${CMAKE_CURRENT_SOURCE_DIR}/systemd_test.py)
    set_tests_properties(systemd_units PROPERTIES LABELS e2e TIMEOUT 180 SKIP_RETURN_CODE 77)
    # Those with a third-party program are skipped without it.
    foreach(test syslog.Transports syslog.Permissions syslog.Datagrams syslog.Outages syslog.Rsyslog
        syslog.Senders syslog.SyslogNg elasticsearch.Bulk elasticsearch.Rsyslog elasticsearch.SyslogNg
        elasticsearch.PythonClient elasticsearch.NodeClients elasticsearch.JavaClient
        ingest_rules.Inputs ingest_rules.Users ingest_rules.Retries ingest_rules.Cluster
        ingest_rules.ServiceNames ingest_rules.SlowRules ingest_rules.ParserSlots
        rule_properties.Properties)
      string(REPLACE "." "_test.py;${CMAKE_RUNTIME_OUTPUT_DIRECTORY};" arguments ${test})
      add_test(NAME ${test} COMMAND ${PYTHON3} -B ${arguments}
        WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR})
      set_tests_properties(${test} PROPERTIES LABELS e2e TIMEOUT 300 SKIP_RETURN_CODE 77)
    endforeach()
    # Seven reactors come with four threads in each stage of the inputs, on any machine.
    add_test(NAME syslog_several_threads COMMAND ${PYTHON3} -B ${CMAKE_CURRENT_SOURCE_DIR}/syslog_test.py
      ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} Transports Datagrams Senders Outages)
    add_test(NAME planned_restart_several_threads COMMAND ${PYTHON3} -B
      ${CMAKE_CURRENT_SOURCE_DIR}/planned_restart_test.py ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
    set_tests_properties(syslog_several_threads planned_restart_several_threads PROPERTIES
      LABELS e2e TIMEOUT 400 ENVIRONMENT LOGD_REACTOR_THREADS=7)
    foreach(test Rules Notifications Permissions Problems Quotas InternalAddresses Restore Failover)
      add_test(NAME alerts_${test} COMMAND ${PYTHON3} -B
        ${CMAKE_CURRENT_SOURCE_DIR}/alerts_test.py ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} ${test})
      set_tests_properties(alerts_${test} PROPERTIES LABELS e2e TIMEOUT 300 SKIP_RETURN_CODE 77)
    endforeach()
    add_test(NAME alerts_missed_records COMMAND ${PYTHON3} -B
      ${CMAKE_CURRENT_SOURCE_DIR}/alerts_missed_records_test.py ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
    set_tests_properties(alerts_missed_records PROPERTIES LABELS e2e TIMEOUT 300)
    foreach(test LikeAlertmanager Restrictions Places)
      add_test(NAME receivers_${test} COMMAND ${PYTHON3} -B
        ${CMAKE_CURRENT_SOURCE_DIR}/receivers_test.py ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} ${test})
      set_tests_properties(receivers_${test} PROPERTIES LABELS e2e TIMEOUT 300 SKIP_RETURN_CODE 77)
    endforeach()
    add_test(NAME alerts_erasing COMMAND ${PYTHON3} -B
      ${CMAKE_CURRENT_SOURCE_DIR}/alerts_erasing_test.py ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
    set_tests_properties(alerts_erasing PROPERTIES LABELS e2e TIMEOUT 300)
    foreach(test Resuming ManyStreams Permissions KafkaClients Kills Outage)
      add_test(NAME group_reader_${test} COMMAND ${PYTHON3} -B
        ${CMAKE_CURRENT_SOURCE_DIR}/group_reader_test.py ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} ${test})
      set_tests_properties(group_reader_${test} PROPERTIES LABELS e2e TIMEOUT 300 SKIP_RETURN_CODE 77)
    endforeach()
    foreach(test Rotation MissedRotation Revocation IsolatedNode Audit)
      add_test(NAME secrets_${test} COMMAND ${PYTHON3} -B
        ${CMAKE_CURRENT_SOURCE_DIR}/secrets_test.py ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} ${test})
      set_tests_properties(secrets_${test} PROPERTIES LABELS e2e TIMEOUT 300)
    endforeach()
    foreach(test Events Protection Floods Tampering Outages LeaderCrashes)
      add_test(NAME audit_${test} COMMAND ${PYTHON3} -B
        ${CMAKE_CURRENT_SOURCE_DIR}/audit_test.py ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} ${test})
      set_tests_properties(audit_${test} PROPERTIES LABELS e2e TIMEOUT 300)
    endforeach()
    foreach(test apply audit_coverage forwarding outbound_tls tier_clone tier_publish)
      add_test(NAME ${test} COMMAND ${PYTHON3} -B ${CMAKE_CURRENT_SOURCE_DIR}/${test}_test.py
        ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
      set_tests_properties(${test} PROPERTIES LABELS e2e TIMEOUT 300 SKIP_RETURN_CODE 77)
    endforeach()
    foreach(test Membership Status StreamList Tunnel FollowAfterLoss)
      add_test(NAME operations_${test} COMMAND ${PYTHON3} -B
        ${CMAKE_CURRENT_SOURCE_DIR}/operations_test.py ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} ${test})
      set_tests_properties(operations_${test} PROPERTIES LABELS e2e TIMEOUT 300)
    endforeach()
  endif()

  add_test(NAME demo COMMAND ${PROJECT_SOURCE_DIR}/tests/e2e/demo.sh
    ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} --fast WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})
  add_test(NAME demo_keep COMMAND ${PROJECT_SOURCE_DIR}/tests/e2e/demo_keep_test.sh
    ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})
  set_tests_properties(demo demo_keep PROPERTIES LABELS e2e TIMEOUT 400)
endif()
