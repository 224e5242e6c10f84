file(GLOB logctl_commands CONFIGURE_DEPENDS commands/*.cc)
# All of logctl except main, so that tests can link it.
lignum_library(lignum_cli KIND front_end
  SOURCES
    agent/agent.cc
    agent/agent_monitor.cc
    agent/agent_rules.cc
    agent/delivery.cc
    agent/file_discovery.cc
    agent/follow_state.cc
    agent/followed_file.cc
    agent/followed_file_set.cc
    agent/gzip_content.cc
    agent/input_supervisor.cc
    agent/journal_follower.cc
    agent/journal_reader.cc
    agent/journal_record.cc
    agent/kubernetes_namespace.cc
    agent/log_file.cc
    agent/namespace_supervisor.cc
    agent/pod_catalog.cc
    agent/pod_summary.cc
    agent/rotation_rules.cc
    agent/sent_record_recovery.cc
    append/append_report.cc
    append/destination_stream.cc
    apply/data_loss.cc
    apply/definitions.cc
    apply/diff.cc
    apply/kinds.cc
    apply/planner.cc
    bench/baseline_benchmark.cc
    bench/baseline_disk.cc
    bench/baseline_server.cc
    bench/load_generator.cc
    bench/workload.cc
    command_line.cc
    config/agent_config.cc
    config/alerts_call.cc
    config/cluster_access.cc
    config/completion.cc
    config/contexts.cc
    config/device_login.cc
    config/global_flags.cc
    config/http_call.cc
    config/kubernetes_api.cc
    config/old_spellings.cc
    config/text_file.cc
    config/usage_errors.cc
    input/input_file.cc
    input/loki_rules.cc
    input/multiline.cc
    input/multiline_assembler.cc
    input/yaml_documents.cc
    output/exit_code.cc
    output/record_printer.cc
    output/table_printer.cc
    output/terminal.cc
    program.cc
    ${logctl_commands}
  PUBLIC lignum_net
  PRIVATE CLI11::CLI11 PkgConfig::CURL PkgConfig::RE2 PkgConfig::SYSTEMD
    PkgConfig::XXHASH PkgConfig::YAML tomlplusplus::tomlplusplus ZLIB::ZLIB)
target_compile_definitions(lignum_cli PRIVATE LIGNUM_VERSION="${LIGNUM_VERSION}")

add_executable(logctl main.cc)
target_link_libraries(logctl PRIVATE lignum_cli)
lignum_compile_as(logctl front_end)
install(TARGETS logctl RUNTIME DESTINATION bin)
