#include "cli/agent/namespace_supervisor.h"

#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <future>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

#include "cli/agent/agent.h"
#include "cli/agent/file_discovery.h"
#include "cli/agent/follow_options.h"
#include "cli/agent/follow_state.h"
#include "cli/agent/followed_file_set.h"
#include "cli/agent/journal_follower.h"
#include "cli/agent/kubernetes_namespace.h"
#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "storage/io/sleep.h"
#include "storage/io/thread_name.h"

namespace lignum::cli {

namespace {

constexpr std::chrono::milliseconds kNamespaceScanEvery{100};
// The maximum number of running agents. Further namespaces wait until an agent ends.
constexpr std::size_t kAgentsMax = 1000;
// Limits the rate of new connections, because a node evicts those that are slow to log in.
constexpr std::size_t kAgentStartsPerScanMax = 8;
// The descriptors that each agent gets for its clients and its state, and for log files.
constexpr std::size_t kAgentOwnDescriptors = 16;
constexpr std::size_t kAgentFilesMin = 16;
// The buffer of each agent's client. It must hold a record of the maximum size.
constexpr std::size_t kNamespaceBufferBytes = std::size_t{2} << 20;
// The delay before an agent that has failed is started again.
constexpr std::chrono::seconds kAgentRestartDelay{10};
// The state of a namespace without files is kept as long as that of a rotated file.
constexpr std::chrono::hours kNamespaceStateRetention{24};
constexpr std::chrono::hours kNamespaceStateCheckEvery{1};

// The files of one namespace in the last scan. Thread-safe.
class NamespaceListing {
 public:
  void set(std::vector<std::string> paths) EXCLUDES(mutex_) {
    const MutexLock lock(mutex_);
    paths_ = std::move(paths);
  }
  [[nodiscard]] std::vector<std::string> get() EXCLUDES(mutex_) {
    const MutexLock lock(mutex_);
    return paths_;
  }

 private:
  Mutex mutex_;
  std::vector<std::string> paths_ GUARDED_BY(mutex_);
};

// Starts an agent for each namespace that has files or stored positions. An agent ends by itself
// once its files are gone, and is started again if new ones appear.
class NamespaceSupervisor {
 public:
  struct Options {
    // Holds the state file of each namespace.
    std::filesystem::path state_directory;
    // As in AgentShare.
    std::int64_t first_run_ns = 0;
  };
  // `session` and `follow` outlive the object.
  NamespaceSupervisor(Session& session, const FollowOptions& follow, Options options);

  // Runs until SIGTERM or Ctrl-C, or with --once until every agent has ended.
  [[nodiscard]] Outcome run();

 private:
  using Clock = std::chrono::steady_clock;

  struct Worker {
    NamespaceListing listing;
    // Valid from the start of the agent until its outcome is collected. Declared after `listing`,
    // because its destructor waits for the agent.
    std::future<Outcome> outcome;
    // The earliest time at which the agent may be started.
    Clock::time_point start_at;
    // With --once: the agent has ended, and is not started again.
    bool is_done = false;
  };

  // Scans for files, and updates the listing of every namespace.
  void scan();
  void start_agents(Clock::time_point now);
  void start_agent(const std::string& name, Worker& worker);
  void collect_ended_agents(Clock::time_point now);
  // Waits for the agent, and records its outcome. Returns false if it has failed.
  bool collect(const std::string& name, Worker& worker);
  // Returns the namespaces that have a state file.
  [[nodiscard]] std::vector<std::string> stored_namespaces() const;
  void remove_expired_state() const;
  [[nodiscard]] std::string state_path(const std::string& name) const;
  void tell_once(const std::string& text);

  Session& session_;
  const FollowOptions& follow_;
  const Options options_;
  // Describes the files of all namespaces.
  const FileSet::Options files_;
  const std::size_t descriptors_;
  const std::size_t agents_max_;
  // Tells the agents to stop.
  std::atomic<bool> stopping_{false};
  std::map<std::string, Worker> workers_;
  std::size_t running_ = 0;
  // The exit code of the first failure that counts. Its message has been printed.
  std::optional<ExitCode> failure_;
  std::set<std::string> told_;
};

NamespaceSupervisor::NamespaceSupervisor(Session& session, const FollowOptions& follow,
                                         Options options)
    : session_(session),
      follow_(follow),
      options_(std::move(options)),
      files_({.patterns = follow.patterns, .excluded = follow.excluded, .once = follow.once}),
      descriptors_(raise_descriptor_limit(follow)),
      agents_max_(std::clamp<std::size_t>(descriptors_ / (kAgentOwnDescriptors + kAgentFilesMin), 1,
                                          kAgentsMax)) {
  // Their files may have been rotated to names that no pattern matches.
  for (const std::string& name : stored_namespaces()) workers_.try_emplace(name);
}

Outcome NamespaceSupervisor::run() {
  Clock::time_point scan_at;
  auto check_state_at = Clock::now() + kNamespaceStateCheckEvery;
  while (!session_.interrupted && !stopping_) {
    const auto now = Clock::now();
    if (now >= scan_at) {
      scan();
      // As in the agent, scans are limited to 10% of the time.
      const auto done = Clock::now();
      scan_at = done + 9 * (done - now);
    }
    if (now >= check_state_at) {
      remove_expired_state();
      check_state_at = now + kNamespaceStateCheckEvery;
    }
    start_agents(now);
    collect_ended_agents(now);
    const auto is_done = [](const auto& entry) { return entry.second.is_done; };
    if (follow_.once && std::ranges::all_of(workers_, is_done)) break;
    interruptible_sleep(kNamespaceScanEvery);
  }
  stopping_ = true;
  for (auto& [name, worker] : workers_) {
    if (worker.outcome.valid()) collect(name, worker);
  }
  return failure_.value_or(ExitCode::kOk);
}

void NamespaceSupervisor::scan() {
  MatchingFiles found = find_matching_files(files_.patterns, files_.excluded, files_.once);
  for (const std::string& problem : found.problems) {
    if (!told_.contains(problem)) follow_.monitor->count_error();
    tell_once(problem);
  }
  if (follow_.once && !found.problems.empty() && !failure_) failure_ = ExitCode::kLocal;
  std::map<std::string, std::vector<std::string>> paths;
  for (std::string& path : found.paths) {
    const std::string name = namespace_of(path);
    workers_.try_emplace(name);
    paths[name].push_back(std::move(path));
  }
  if (follow_.journal) workers_.try_emplace(std::string(kUnknownNamespace));
  for (auto& [name, worker] : workers_) worker.listing.set(std::move(paths[name]));
}

void NamespaceSupervisor::start_agents(Clock::time_point now) {
  std::size_t started = 0;
  for (auto& [name, worker] : workers_) {
    if (worker.outcome.valid() || worker.is_done || now < worker.start_at) continue;
    if (running_ == agents_max_) {
      // With --once, the running agents end soon.
      if (follow_.once) return;
      tell_once(fmt::format(
          "more than {} namespaces have files, so some wait until the files of others are gone; "
          "{}split the files among several agents",
          agents_max_, agents_max_ < kAgentsMax ? "raise the limit on open files, or " : ""));
      return;
    }
    start_agent(name, worker);
    if (++started == kAgentStartsPerScanMax) return;
  }
}

void NamespaceSupervisor::start_agent(const std::string& name, Worker& worker) {
  FollowOptions follow = follow_;
  follow.stream = stream_of_namespace(follow_.stream, name);
  follow.state_file = state_path(name);
  follow.buffer_bytes_max = kNamespaceBufferBytes;
  if (name != kUnknownNamespace) follow.journal.reset();
  const std::size_t descriptors =
      std::max(descriptors_ / agents_max_, kAgentOwnDescriptors + kAgentFilesMin);
  AgentShare share{.list_files = [&listing = worker.listing] { return listing.get(); },
                   .open_max = descriptors - kAgentOwnDescriptors,
                   .first_run_ns = options_.first_run_ns};
  worker.outcome =
      std::async(std::launch::async, [this, own = std::move(follow), part = std::move(share)] {
        set_thread_name("agent");
        return run_supervised_agent(session_.global, own, part, stopping_);
      });
  ++running_;
}

void NamespaceSupervisor::collect_ended_agents(Clock::time_point now) {
  for (auto next = workers_.begin(); next != workers_.end();) {
    const auto entry = next++;
    Worker& worker = entry->second;
    if (!worker.outcome.valid() ||
        worker.outcome.wait_for(std::chrono::seconds(0)) != std::future_status::ready) {
      continue;
    }
    const bool succeeded = collect(entry->first, worker);
    if (follow_.once) {
      worker.is_done = true;
    } else if (succeeded) {
      workers_.erase(entry);
    } else {
      worker.start_at = now + kAgentRestartDelay;
    }
  }
}

bool NamespaceSupervisor::collect(const std::string& name, Worker& worker) {
  const Outcome outcome = worker.outcome.get();
  --running_;
  const ExitCode code = outcome ? *outcome : exit_code(outcome.error().code());
  if (code == ExitCode::kOk) return true;
  if (!outcome) {
    const std::string stream = stream_of_namespace(follow_.stream, name);
    session_.terminal.error(fmt::format("{}: {}", stream, outcome.error().message()));
    follow_.monitor->count_error();
    follow_.monitor->report({follow_.name, stream}, {.problem = outcome.error().message()});
    // All agents use the same credentials, and only a new process reads them again.
    if (outcome.error().code() == Errc::kUnauthenticated) stopping_ = true;
  }
  // Otherwise the agent is started again.
  if ((follow_.once || stopping_) && !failure_) failure_ = code;
  return false;
}

std::vector<std::string> NamespaceSupervisor::stored_namespaces() const {
  std::vector<std::string> names;
  std::error_code error;
  for (std::filesystem::directory_iterator next(options_.state_directory, error), end;
       !error && next != end; next.increment(error)) {
    std::string name = next->path().stem();
    if (next->path().extension() == ".json" && is_namespace_name(name)) {
      names.push_back(std::move(name));
    }
  }
  return names;
}

void NamespaceSupervisor::remove_expired_state() const {
  const auto oldest = std::filesystem::file_time_type::clock::now() - kNamespaceStateRetention;
  for (const std::string& name : stored_namespaces()) {
    if (workers_.contains(name)) continue;
    std::error_code error;
    const auto written = std::filesystem::last_write_time(state_path(name), error);
    if (!error && written < oldest) StateFile::remove(state_path(name));
  }
}

std::string NamespaceSupervisor::state_path(const std::string& name) const {
  return options_.state_directory / (name + ".json");
}

void NamespaceSupervisor::tell_once(const std::string& text) {
  if (told_.insert(text).second) session_.terminal.status(text);
}

}  // namespace

Outcome run_follow_by_namespace(Session& session, const FollowOptions& options) {
  session.client.close();
  if (options.journal) TRY(check_journal(options));
  TRY_ASSIGN(path, state_path_of(options));
  // This file only excludes other processes and stores the time of the first run.
  TRY_ASSIGN(file, StateFile::open(path));
  TRY_ASSIGN(state, file.load());
  if (state.last_scan_ns == 0) {
    state.last_scan_ns = std::chrono::duration_cast<std::chrono::nanoseconds>(
                             std::chrono::system_clock::now().time_since_epoch())
                             .count();
    TRY(file.store(state));
  }
  return NamespaceSupervisor(session, options,
                             {.state_directory = path + ".d", .first_run_ns = state.last_scan_ns})
      .run();
}

}  // namespace lignum::cli
