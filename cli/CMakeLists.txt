add_subdirectory(bench)

# What was meant by a wrong word; jepsen asks it too.
lignum_library(lignum_words
  SOURCES word_hints.cc
  PUBLIC lignum_base PRIVATE lignum_text CLI11::CLI11 fmt::fmt)

# logctl: everything but main is a library, so that tests link it.
lignum_library(lignum_cli
  SOURCES
    append.cc
    append_arguments.cc
    append_report.cc
    backup.cc
    admin_arguments.cc
    bench.cc
    bench_command.cc
    cluster_access.cc
    cluster_status.cc
    cluster_verify.cc
    command_line.cc
    completion.cc
    contexts.cc
    exit_code.cc
    global_words.cc
    input_file.cc
    login_verbs.cc
    node_verbs.cc
    program.cc
    read.cc
    read_arguments.cc
    record_lines.cc
    record_printer.cc
    streams.cc
    terminal.cc
    text_file.cc
    user_verbs.cc
    verify.cc
    flag_value.cc
    follow/file_set.cc
    follow/file_set_rotation.cc
    follow/folders.cc
    follow/follow_state.cc
    follow/followed_file.cc
    follow/follower.cc
    follow/journal_file.cc
    follow/journal_record.cc
    follow/journal_set.cc
    follow/log_file.cc
    follow/sent_records.cc
    line_joiner.cc
  APART
    append_stream.cc
    consumers.cc
    shards.cc
  PUBLIC lignum_client lignum_cluster_view lignum_formats lignum_ingest lignum_query lignum_tail
    lignum_text Boost::json fmt::fmt
  PRIVATE lignum_backup_runner lignum_bench lignum_verify lignum_tls lignum_words CLI11::CLI11 PkgConfig::RE2 PkgConfig::SYSTEMD PkgConfig::XXHASH
    tomlplusplus::tomlplusplus)
target_compile_definitions(lignum_cli PRIVATE LIGNUM_VERSION="${PROJECT_VERSION}")

add_executable(logctl main.cc)
target_link_libraries(logctl PRIVATE lignum_cli)
install(TARGETS logctl RUNTIME DESTINATION bin)
