#include "cli/agent/agent_monitor.h"

#include <fmt/format.h>

#include <chrono>
#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <utility>

#include "net/rpc/probe_server.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "storage/text/utf8.h"

namespace lignum::cli {

namespace {

std::string problem_in(const AgentMonitor::Report& report) {
  const bool is_stuck = std::chrono::steady_clock::now() - report.at > std::chrono::minutes(1);
  return is_stuck ? "the agent has been blocked for over a minute" : report.problem;
}

}  // namespace

void AgentMonitor::report(const Key& key, Report report) {
  const MutexLock lock(mutex_);
  reports_[key] = std::move(report);
}

void AgentMonitor::remove(const Key& key) {
  const MutexLock lock(mutex_);
  reports_.erase(key);
}

void AgentMonitor::count_error() {
  const MutexLock lock(mutex_);
  ++errors_;
}

void AgentMonitor::set_api_problem(std::string problem) {
  const MutexLock lock(mutex_);
  api_problem_ = std::move(problem);
}

net::ProbeResponse AgentMonitor::respond(std::string_view path) {
  if (path == "/metrics") return {.status = 200, .text = metrics()};
  if (path != "/readyz" && path != "/livez")
    return {.status = 404, .text = "the paths are /metrics, /readyz and /livez\n"};
  const std::string text = path == "/readyz" ? problems() : "";
  return {.status = text.empty() ? 200U : 503U, .text = text.empty() ? "ok\n" : text};
}

std::string AgentMonitor::problems() {
  const MutexLock lock(mutex_);
  std::string text = api_problem_.empty() ? "" : api_problem_ + "\n";
  for (const auto& [key, report] : reports_) {
    if (const std::string problem = problem_in(report); !problem.empty())
      text += fmt::format("{}: {}\n", key.second, problem);
  }
  return text;
}

std::string AgentMonitor::metrics() {
  const MutexLock lock(mutex_);
  const auto reports = reports_;
  std::string text;
  const auto declare = [&text](std::string_view name, std::string_view help) {
    text += fmt::format("# HELP lignum_agent_{0} {1}\n# TYPE lignum_agent_{0} {2}\n", name, help,
                        name.ends_with("_total") ? "counter" : "gauge");
  };
  const auto add = [&](std::string_view name, std::string_view help,
                       const CopyableFunction<std::uint64_t(const Report&)>& value) {
    declare(name, help);
    for (const auto& [key, report] : reports) {
      // Without control characters, fmt quotes a text as Prometheus does.
      text += fmt::format("lignum_agent_{}{{input={:?},stream={:?}}} {}\n", name,
                          visible(key.first), visible(key.second), value(report));
    }
  };
  add("records_total", "Records that the cluster has acknowledged", std::mem_fn(&Report::records));
  add("lag_bytes", "Bytes of open files that are not acknowledged yet",
      std::mem_fn(&Report::lag_bytes));
  add("waiting_files", "Files whose pod is unknown", std::mem_fn(&Report::waiting_files));
  add("blocked", "1 if the agent cannot append to the stream",
      [](const Report& report) { return problem_in(report).empty() ? 0U : 1U; });
  declare("api_failing", "1 if the agent cannot watch the Kubernetes API");
  text += fmt::format("lignum_agent_api_failing {:d}\n", !api_problem_.empty());
  declare("errors_total", "Outages, unreadable files and lost lines that the agent has logged");
  return text + fmt::format("lignum_agent_errors_total {}\n", errors_);
}

}  // namespace lignum::cli
