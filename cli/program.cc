#include "cli/program.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <signal.h>
#include <stdlib.h>  // NOLINT(modernize-deprecated-headers): setenv
#include <time.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cctype>
#include <chrono>
#include <cstdint>
#include <cstdlib>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "cli/commands/backup.h"
#include "cli/commands/bench.h"
#include "cli/config/cluster_access.h"
#include "cli/command_line.h"
#include "cli/config/completion.h"
#include "cli/config/contexts.h"
#include "cli/output/exit_code.h"
#include "cli/input/input_file.h"
#include "cli/commands/login.h"
#include "cli/options.h"
#include "cli/output/terminal.h"
#include "cli/verbs.h"
#include "cli/commands/verify.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/compression.h"

namespace lignum::cli {

namespace {

constexpr std::string_view kVersion = LIGNUM_VERSION;
constexpr std::chrono::milliseconds kCompletionTimeout{300};

std::atomic<bool> interrupted{false};

// timeout(1) signals a process and then its group: what follows at once is the same request.
constexpr std::int64_t kSameRequestMs = 200;
// Of the last request to end; 0 before the first. The clock counts from the machine's start.
std::atomic<std::int64_t> asked_at_ms{0};

// True if append reads a pipe. Ctrl-C reaches the writer too, so append ignores the first signal
// and stores everything until the writer closes the pipe.
std::atomic<bool> outlasts_writer{false};
// SIGTERM may have been sent to append alone, so it waits only this long for the writer.
constexpr unsigned kWriterEndsWithinS = 10;

void on_signal(int signal) {
  if (signal == SIGALRM) {
    interrupted = true;
    return;
  }
  if (signal == SIGTERM && outlasts_writer) ::alarm(kWriterEndsWithinS);
  timespec now{};
  ::clock_gettime(CLOCK_MONOTONIC, &now);
  const std::int64_t now_ms = (now.tv_sec * 1000) + (now.tv_nsec / 1'000'000);
  std::int64_t last_ms = asked_at_ms;
  if (last_ms != 0 && now_ms - last_ms < kSameRequestMs) return;
  if (!asked_at_ms.compare_exchange_strong(last_ms, now_ms)) return;
  if (last_ms == 0 && outlasts_writer) return;
  // The next signal ends the process at once.
  if (interrupted.exchange(true)) std::_Exit(static_cast<int>(ExitCode::kInterrupted));
}

void catch_signals() {
  struct sigaction action{};
  action.sa_handler = on_signal;
  ::sigaction(SIGINT, &action, nullptr);
  ::sigaction(SIGTERM, &action, nullptr);
  ::sigaction(SIGALRM, &action, nullptr);
  ::signal(SIGPIPE, SIG_IGN);
}

// A standard descriptor that is closed must not become that of a socket: what is printed would go
// there. The null device, opened the wrong way round, fails what is done with it.
void hold_standard_descriptors() {
  for (const int descriptor : {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO}) {
    if (::fcntl(descriptor, F_GETFD) >= 0) continue;
    // The lowest that is free is this one.
    if (::open("/dev/null", descriptor == STDIN_FILENO ? O_WRONLY : O_RDONLY) != descriptor) return;
  }
}

TimeUs wall_now() {
  return std::chrono::duration_cast<std::chrono::microseconds>(
             std::chrono::system_clock::now().time_since_epoch())
      .count();
}

// An outage must not end the program that writes to the pipe, nor lose its lines.
void wait_for_node(const AppendOptions& append, ClientOptions& options) {
  // Short, because append checks after each request whether it must give up.
  constexpr std::chrono::milliseconds kRequestTimeout{2000};
  options.append_deadline = append.deadline.value_or(kForever);
  options.wait_while_halted = !append.deadline;
  options.connect_later = true;
  options.request_timeout = std::min(options.request_timeout, kRequestTimeout);
}

Result<std::unique_ptr<Client>> connect(const GlobalOptions& global, const Verb& verb) {
  ClientOptions options = global.access.client();
  options.connect_timeout = global.timeout;
  options.request_timeout = global.timeout;
  if (const auto* append = std::get_if<AppendOptions>(&verb)) {
    options.append_deadline = deadline_of(*append);
    options.stop_at_failure = !append->from_pipe;
    if (append->from_pipe) wait_for_node(*append, options);
    options.batch_bytes = append->batch_bytes;
    options.linger = append->linger;
    options.compression = append->compression;
  }
  if (const auto* follow = std::get_if<FollowOptions>(&verb)) configure_follow(*follow, options);
  if (const auto* bench = std::get_if<BenchAppendOptions>(&verb)) {
    options.compression = codec_name(bench->matrix.compression);
  }
  auto client = Client::connect(std::move(options));
  if (client) return client;
  const Errc code = client.error().code();
  if ((code == Errc::kUnauthenticated || code == Errc::kPermissionDenied) &&
      !global.access.source.empty()) {
    return fail(code, fmt::format("{} ({})", client.error().message(), global.access.source));
  }
  if (code != Errc::kUnavailable) return client;
  return fail(client.error().code(),
              client.error().message() +
                  "; is logd running? If the cluster has other nodes, name them with --endpoints");
}

template <class... Ts>
struct Overloaded : Ts... {
  using Ts::operator()...;
};

Outcome run_verb(Session& session, const Verb& verb) {
  return std::visit(
      Overloaded{
          [&](const AppendOptions& o) { return run_append(session, o); },
          [&](const FollowOptions& o) { return run_follow(session, o); },
          [&](const ReadOptions& o) { return run_read(session, o); },
          [&](const CountOptions& o) { return run_count(session, o); },
          [&](const StreamsCreateOptions& o) { return run_streams_create(session, o); },
          [&](const StreamsListOptions& o) { return run_streams_list(session, o); },
          [&](const StreamsDescribeOptions& o) { return run_streams_describe(session, o); },
          [&](const StreamsSetOptions& o) { return run_streams_set(session, o); },
          [&](const StreamsTrimOptions& o) { return run_streams_trim(session, o); },
          [&](const StreamsDeleteOptions& o) { return run_streams_delete(session, o); },
          [&](const ConsumersListOptions& o) { return run_consumers_list(session, o); },
          [&](const ConsumersDescribeOptions& o) { return run_consumers_describe(session, o); },
          [&](const ConsumersSeekOptions& o) { return run_consumers_seek(session, o); },
          [&](const ConsumersDeleteOptions& o) { return run_consumers_delete(session, o); },
          [&](const StatOptions& o) { return run_stat(session, o); },
          [&](const ClusterStatusOptions& o) { return run_cluster_status(session, o); },
          [&](const ClusterWatchOptions& o) { return run_cluster_watch(session, o); },
          [&](const ClusterVerifyOptions& o) { return run_cluster_verify(session, o); },
          [&](const NodeChangeOptions& o) { return run_node_change(session, o); },
          [&](const GroupsAddOptions& o) { return run_groups_add(session, o); },
          [&](const ShardsListOptions& o) { return run_shards_list(session, o); },
          [&](const ShardsMoveOptions& o) { return run_shards_move(session, o); },
          [&](const BalanceOptions& o) { return run_balance(session, o); },
          [&](const UsersAddOptions& o) { return run_users_add(session, o); },
          [&](const UsersSetOptions& o) { return run_users_set(session, o); },
          [&](const UsersListOptions& o) { return run_users_list(session, o); },
          [&](const UsersRemoveOptions& o) { return run_users_remove(session, o); },
          [&](const KeyAddOptions& o) { return run_key_add(session, o); },
          [&](const KeyRemoveOptions& o) { return run_key_remove(session, o); },
          [&](const WhoamiOptions& o) { return run_whoami(session, o); },
          [&](const LogLevelOptions& o) { return run_log_level(session, o); },
          [&](const BenchAppendOptions& o) {
            return run_bench_append(session.client, session.terminal,
                                    session.global.access.endpoints.front(), o,
                                    session.interrupted);
          },
          [&](const BenchReadOptions& o) {
            return run_bench_read(session.client, session.terminal, o, session.interrupted);
          },
          [&](const auto&) -> Outcome {
            return fail(Errc::kInternal, "this verb needs no server");
          }},
      verb);
}

Outcome print_version(Terminal& terminal, const VersionOptions& options) {
  terminal.data(options.format == ListFormat::kJson
                    ? fmt::format("{{\"version\":\"{}\"}}\n", kVersion)
                    : fmt::format("logctl {}\n", kVersion));
  return ExitCode::kOk;
}

Outcome print_completion(Terminal& terminal, const CompletionOptions& options) {
  TRY_ASSIGN(script, completion_script(options.shell));
  terminal.data(script);
  return ExitCode::kOk;
}

std::optional<std::string> environment(const char* name) {
  const char* value = std::getenv(name);
  return value == nullptr ? std::nullopt : std::optional<std::string>(value);
}

std::optional<std::string> contexts_file() {
  return config_path({.logctl_config = environment("LOGCTL_CONFIG"),
                      .xdg_config_home = environment("XDG_CONFIG_HOME"),
                      .home = environment("HOME")});
}

// Clients choose the names of consumer groups, and bash inserts a completion without quotes.
bool is_plain_word(std::string_view name) {
  return std::ranges::all_of(name, [](unsigned char letter) {
    return std::isalnum(letter) != 0 || letter == '.' || letter == '_' || letter == '-';
  });
}

// The names that exist. None if no server answers soon enough.
std::vector<std::string> known_names(NameKind kind, const ClusterAccess& access) {
  std::vector<std::string> names;
  if (kind == NameKind::kNone) return names;
  if (kind == NameKind::kContext) {
    const auto contexts = load_contexts(contexts_file());
    if (!contexts) return names;
    for (const auto& [name, context] : contexts->by_name) names.push_back(name);
    return names;
  }
  ClientOptions options = access.client();
  options.connect_timeout = kCompletionTimeout;
  options.request_timeout = kCompletionTimeout;
  const auto client = Client::connect(std::move(options));
  if (!client) return names;
  if (kind == NameKind::kUser) {
    for (const User& user : (*client)->list_users().value_or(std::vector<User>())) {
      names.push_back(user.name);
    }
    return names;
  }
  if (kind == NameKind::kConsumers) {
    const ConsumerList list = (*client)->list_consumers({}).value_or(ConsumerList());
    for (const ConsumerGroup& group : list.groups) {
      if (is_plain_word(group.name)) names.push_back(group.name);
    }
    return names;
  }
  for (const StreamDescription& stream :
       (*client)->list_streams().value_or(std::vector<StreamDescription>())) {
    names.push_back(stream.name);
  }
  return names;
}

Outcome print_candidates(Terminal& terminal, const GlobalOptions& global,
                         const CompleteOptions& options) {
  for (const std::string& word : complete_words(options.words)) terminal.data(word + "\n");
  const std::string prefix = options.words.empty() ? std::string() : options.words.back();
  for (const std::string& name : known_names(name_that_follows(options.words), global.access)) {
    if (name.starts_with(prefix)) terminal.data(name + "\n");
  }
  return ExitCode::kOk;
}

// The verbs that need no server; none where one is needed.
std::optional<Outcome> run_alone(Terminal& terminal, const GlobalOptions& global,
                                 const Verb& verb) {
  return std::visit(Overloaded{[&](const VersionOptions& o) -> std::optional<Outcome> {
                                 return print_version(terminal, o);
                               },
                               [&](const CompletionOptions& o) -> std::optional<Outcome> {
                                 return print_completion(terminal, o);
                               },
                               [&](const ContextOptions& o) -> std::optional<Outcome> {
                                 return run_context(terminal, contexts_file(), o);
                               },
                               [&](const LoginOptions& o) -> std::optional<Outcome> {
                                 return run_login(terminal, global, contexts_file(), o);
                               },
                               [&](const LogoutOptions& o) -> std::optional<Outcome> {
                                 return run_logout(terminal, global, contexts_file(), o);
                               },
                               [&](const ClusterKeyOptions& o) -> std::optional<Outcome> {
                                 return run_cluster_key(terminal, global.words, o);
                               },
                               [&](const BenchLimitOptions& o) -> std::optional<Outcome> {
                                 return run_bench_limit(terminal, o, interrupted);
                               },
                               [&](const VerifyOptions& o) -> std::optional<Outcome> {
                                 return run_verify(terminal, o);
                               },
                               [&](const BackupKeyOptions&) -> std::optional<Outcome> {
                                 return run_backup_key(terminal);
                               },
                               [&](const BackupRemoveOptions& o) -> std::optional<Outcome> {
                                 return run_backup_remove(terminal, o, interrupted);
                               },
                               [&](const auto&) -> std::optional<Outcome> { return std::nullopt; }},
                    verb);
}

Outcome run(Terminal& terminal, CommandLine line) {
  if (auto outcome = run_alone(terminal, line.global, line.verb)) return *std::move(outcome);
  auto access = choose_access(line.global.words, contexts_file());
  if (access) line.global.access = *access;
  if (const auto* complete = std::get_if<CompleteOptions>(&line.verb)) {
    // Without access no names are offered, but verbs and flags are.
    return print_candidates(terminal, line.global, *complete);
  }
  TRY(access);
  if (!access->warning.empty()) terminal.status("warning: " + access->warning);
  if (auto* append = std::get_if<AppendOptions>(&line.verb)) {
    append->input.from_file = std::ranges::all_of(append->files, is_regular_file);
    append->from_pipe = !append->expected_offset && std::ranges::any_of(append->files, is_pipe);
    outlasts_writer = append->from_pipe;
  }
  if (const auto* backup = std::get_if<BackupCreateOptions>(&line.verb)) {
    return run_backup_create(terminal, line.global, *backup, interrupted);
  }
  if (const auto* list = std::get_if<BackupListOptions>(&line.verb)) {
    return run_backup_list(terminal, line.global, *list, interrupted);
  }
  if (const auto* verify = std::get_if<BackupVerifyOptions>(&line.verb)) {
    return run_backup_verify(terminal, line.global, *verify, interrupted);
  }
  TRY_ASSIGN(client, connect(line.global, line.verb));
  Session session{
      .client = *client, .terminal = terminal, .global = line.global, .interrupted = interrupted};
  return run_verb(session, line.verb);
}

// Times without a zone are local. So with --utc the whole process is in UTC.
void choose_zone(const std::vector<std::string>& words) {
  const auto end = std::ranges::find(words, "--");
  if (std::find(words.begin(), end, "--utc") == end) return;
  ::setenv("TZ", "UTC0", 1);
  ::tzset();
}

}  // namespace

int run_program(const std::vector<std::string>& words) {
  choose_zone(words);
  hold_standard_descriptors();
  catch_signals();
  auto parsed = parse_command_line(words, wall_now());
  if (!parsed) {
    Terminal(ColorChoice::kNever).error(parsed.error().message());
    return static_cast<int>(ExitCode::kUsage);
  }
  if (const auto* help = std::get_if<HelpText>(&*parsed)) {
    Terminal(ColorChoice::kNever).data(help->text);
    return 0;
  }
  const auto& line = std::get<CommandLine>(*parsed);
  Terminal terminal(line.global.color);
  if (line.global.quiet) terminal.set_quiet();
  const Outcome outcome = run(terminal, line);
  terminal.flush();
  if (outcome) return static_cast<int>(*outcome);
  terminal.error(outcome.error().message());
  return static_cast<int>(exit_code(outcome.error().code()));
}

}  // namespace lignum::cli
