add_subdirectory(bench)

# What was meant by a wrong word; jepsen asks it too.
lignum_library(lignum_words
  SOURCES config/suggestions.cc
  PUBLIC lignum_vocabulary PRIVATE lignum_text CLI11::CLI11 fmt::fmt)

# logctl: everything but main is a library, so that tests link it.
lignum_library(lignum_cli
  SOURCES
    commands/append.cc
    append_arguments.cc
    append/append_report.cc
    commands/backup.cc
    admin_arguments.cc
    commands/bench.cc
    bench_command.cc
    config/cluster_access.cc
    commands/cluster.cc
    commands/cluster_verify.cc
    command_line.cc
    config/completion.cc
    config/contexts.cc
    output/exit_code.cc
    config/global_flags.cc
    input/input_file.cc
    commands/login.cc
    commands/nodes.cc
    program.cc
    commands/read.cc
    read_arguments.cc
    input/record_lines.cc
    output/record_printer.cc
    commands/streams.cc
    output/terminal.cc
    config/text_file.cc
    commands/users.cc
    commands/verify.cc
    config/flag_value.cc
    agent/file_set.cc
    agent/file_set_rotation.cc
    agent/directory_watcher.cc
    agent/follow_state.cc
    agent/followed_file.cc
    agent/agent.cc
    agent/journal_file.cc
    agent/journal_record.cc
    agent/journal_set.cc
    agent/log_file.cc
    agent/sent_records.cc
    input/multiline.cc
  APART
    append/append_stream.cc
    commands/consumers.cc
    commands/shards.cc
  PUBLIC lignum_client lignum_cluster_view lignum_formats lignum_intake lignum_query lignum_reading
    lignum_text Boost::json fmt::fmt
  PRIVATE lignum_backup_edges lignum_bench lignum_scrub lignum_tls lignum_words CLI11::CLI11 PkgConfig::RE2 PkgConfig::SYSTEMD PkgConfig::XXHASH
    tomlplusplus::tomlplusplus)
target_compile_definitions(lignum_cli PRIVATE LIGNUM_VERSION="${PROJECT_VERSION}")

add_executable(logctl main.cc)
target_link_libraries(logctl PRIVATE lignum_cli)
install(TARGETS logctl RUNTIME DESTINATION bin)
