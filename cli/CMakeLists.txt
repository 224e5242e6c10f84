add_subdirectory(bench)

# Suggestions for mistyped commands and flags, which jepsen also uses.
lignum_library(lignum_words FRONT_END
  SOURCES config/old_spellings.cc config/usage_errors.cc
  PUBLIC lignum_base PRIVATE lignum_text CLI11::CLI11 fmt::fmt)

# logctl: everything but main is a library, so that tests link it.
# The sources that include CLI11 come first, so that few unity batches parse it.
file(GLOB logctl_commands CONFIGURE_DEPENDS commands/*.cc)
lignum_library(lignum_cli FRONT_END
  SOURCES
    ${logctl_commands}
    command_line.cc
    config/completion.cc
    config/global_flags.cc
    program.cc
    agent/agent.cc
    agent/agent_monitor.cc
    agent/agent_rules.cc
    agent/delivery.cc
    agent/file_discovery.cc
    agent/followed_file_set.cc
    agent/follow_state.cc
    agent/followed_file.cc
    agent/gzip_content.cc
    agent/input_supervisor.cc
    agent/journal_reader.cc
    agent/journal_record.cc
    agent/journal_follower.cc
    agent/log_file.cc
    agent/namespace_supervisor.cc
    agent/pod_catalog.cc
    agent/pod_summary.cc
    agent/rotation_rules.cc
    agent/sent_record_recovery.cc
    agent/kubernetes_namespace.cc
    append/append_report.cc
    append/destination_stream.cc
    apply/data_loss.cc
    apply/definitions.cc
    apply/diff.cc
    apply/kinds.cc
    apply/planner.cc
    config/agent_config.cc
    config/alerts_call.cc
    config/cluster_access.cc
    config/contexts.cc
    config/device_login.cc
    config/http_call.cc
    config/kubernetes_api.cc
    config/text_file.cc
    input/input_file.cc
    input/loki_rules.cc
    input/multiline.cc
    input/multiline_assembler.cc
    input/yaml_documents.cc
    output/exit_code.cc
    output/record_printer.cc
    commands/search_progress.cc
    output/table_printer.cc
    output/terminal.cc
  PUBLIC lignum_audit_chain lignum_client lignum_cluster_view lignum_formats lignum_ingest lignum_query lignum_tail
    lignum_text Boost::json fmt::fmt
  PRIVATE lignum_backup_runner lignum_bench lignum_logql_runner
    lignum_object lignum_probes lignum_verify lignum_tls lignum_words CLI11::CLI11 PkgConfig::RE2 PkgConfig::SYSTEMD PkgConfig::XXHASH
    PkgConfig::CURL PkgConfig::YAML tomlplusplus::tomlplusplus ZLIB::ZLIB)
target_compile_definitions(lignum_cli PRIVATE LIGNUM_VERSION="${LIGNUM_VERSION}")

add_executable(logctl main.cc)
target_link_libraries(logctl PRIVATE lignum_cli)
lignum_compile_as(logctl front_end)
install(TARGETS logctl RUNTIME DESTINATION bin)
