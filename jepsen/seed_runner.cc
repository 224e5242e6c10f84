#include "jepsen/seed_runner.h"

#include <fmt/format.h>
#include <poll.h>
#include <sys/poll.h>
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <functional>
#include <iterator>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "jepsen/mutants/mutant_list.h"
#include "jepsen/run_in_subprocess.h"
#include "jepsen/seed_report.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/run.h"
#include "jepsen/sim/run_plan.h"
#include "jepsen/sim/shrink.h"
#include "jepsen/sim/workload/workload.h"
#include "raft/base/check.h"
#include "raft/base/time.h"

namespace lignum::jepsen {

namespace {

// A node lost its power or its process, or was cut off from others.
bool disrupted(const std::map<std::string_view, std::uint64_t>& faults) {
  constexpr std::array<std::string_view, 5> kKinds = {
      "power cut", "power fails everywhere", "process killed", "partition", "leader deposed"};
  return std::ranges::any_of(kKinds, [&](std::string_view kind) { return faults.contains(kind); });
}

// CPU time of the child processes that have exited.
double cpu_seconds() {
  rusage usage{};
  CHECK(::getrusage(RUSAGE_CHILDREN, &usage) == 0);
  const auto seconds = [](const auto& time) {
    return static_cast<double>(time.tv_sec) + static_cast<double>(time.tv_usec) / 1e6;
  };
  return seconds(usage.ru_utime) + seconds(usage.ru_stime);
}

// How often the time limit is checked.
constexpr int kPollIntervalMs = 100;

// A worker sends this before each run, and the report line after it.
constexpr std::string_view kBegin = "begin ";

struct Worker {
  RunProcess process;
  // Position in the list of the next seed to begin; then every `jobs`-th.
  std::size_t next = 0;
  std::optional<std::uint64_t> running{};
};

class SeedRunner {
 public:
  SeedRunner(const std::vector<std::uint64_t>& seeds, const SeedRunnerOptions& options)
      : seeds_(seeds),
        options_(options),
        jobs_(std::max<unsigned>(options.jobs, 1)),
        hashes_(seeds.size()) {}

  SeedRunnerReport run() {
    for (std::size_t slot = 0; slot < jobs_; ++slot) start(slot);
    while (!workers_.empty()) turn();
    if (progress_) fmt::print(stderr, "\r{:70}\r", "");
    report_.seconds = seconds();
    report_.cpu_seconds = cpu_seconds() - used_before_;
    report_.jobs = jobs_;
    for (const std::uint64_t hash : hashes_) {
      report_.hash = (report_.hash ^ hash) * 0x9FB21C651E98DF25ULL;
    }
    std::ranges::sort(report_.failed, {}, &FailedSeed::seed);
    return std::move(report_);
  }

 private:
  void start(std::size_t next) {
    if (next >= seeds_.size()) return;
    workers_.push_back(
        {.process = RunProcess([this, next](int pipe) { work(next, pipe); }), .next = next});
  }

  void work(std::size_t next, int pipe) const {
#ifdef LIGNUM_MUTANTS
    selected_mutant() = options_.mutant;
#endif
    for (; next < seeds_.size(); next += jobs_) {
      send_line(pipe, fmt::format("{}{}", kBegin, seeds_[next]));
      RunPlan plan = draw_plan(seeds_[next], options_.tier);
      plan.only_lifecycle = options_.only_lifecycle;
      plan.only_steady_faults = options_.only_steady_faults;
      send_line(pipe, report_line(run_plan(plan, nullptr)));
    }
  }

  void turn() {
    std::vector<pollfd> files;
    files.reserve(workers_.size());
    for (const Worker& worker : workers_) {
      files.push_back({.fd = worker.process.pipe(), .events = POLLIN});
    }
    CHECK(::poll(files.data(), files.size(), kPollIntervalMs) >= 0 || errno == EINTR);
    report_.interrupted = options_.interrupted != nullptr && *options_.interrupted;
    const bool late = options_.seconds_max > 0 && seconds() > options_.seconds_max;
    if (!stopping_ && (late || report_.interrupted)) stop_workers();
    for (std::size_t i = files.size(); i-- > 0;) {
      if (files[i].revents != 0) read(i);
    }
    if (progress_) {
      fmt::print(stderr, "\r{} of {} seeds, {} failed, {} s simulated ", report_.seeds,
                 seeds_.size(), report_.failed.size(), report_.simulated / kSecond);
    }
  }

  void read(std::size_t index) {
    Worker& worker = workers_[index];
    const auto lines = worker.process.read();
    if (!lines) return end(index);
    for (const std::string& line : *lines) take(worker, line);
  }

  void take(Worker& worker, const std::string& line) {
    if (line.starts_with(kBegin)) {
      worker.running = std::strtoull(line.c_str() + kBegin.size(), nullptr, 10);
      return;
    }
    const RunReport report = parse_report(line);
    worker.running.reset();
    hashes_[worker.next] = report.trace_hash;
    worker.next += jobs_;
    add(report);
  }

  void add(const RunReport& run) {
    ++report_.seeds;
    report_.simulated += run.simulated;
    report_.steps += run.steps;
    WorkloadCounts& sum = report_.counts;
    sum.acked += run.counts.acked;
    sum.requests += run.counts.requests;
    sum.records += run.counts.records;
    sum.unknown += run.counts.unknown;
    sum.failed += run.counts.failed;
    sum.mismatches += run.counts.mismatches;
    sum.reads += run.counts.reads;
    sum.tailed += run.counts.tailed;
    sum.killed += run.counts.killed;
    if (disrupted(run.faults)) {
      ++report_.disrupted_seeds;
      report_.requests_in_disrupted += run.counts.requests;
    }
    report_.snapshots += run.snapshots;
    for (const auto& [kind, count] : run.faults) report_.faults[kind] += count;
    for (const auto& [point, count] : run.buggify_points) report_.buggify_points[point] += count;
    if (run.verdict != Verdict::kClean) {
      fail({.seed = run.seed, .verdict = run.verdict, .what = run.what});
    }
  }

  void fail(FailedSeed failed) {
    if (!options_.quiet) {
      fmt::print("seed {}: {}: {}\n", failed.seed, verdict_name(failed.verdict), failed.what);
      std::fflush(stdout);
    }
    const bool last = options_.last && options_.last(failed);
    report_.failed.push_back(std::move(failed));
    if (last) stop_workers();
  }

  void stop_workers() {
    stopping_ = true;
    for (const Worker& worker : workers_) worker.process.stop();
  }

  [[nodiscard]] double seconds() const {
    return std::chrono::duration<double>(std::chrono::steady_clock::now() - begun_).count();
  }

  void end(std::size_t index) {
    Worker worker = std::move(workers_[index]);
    workers_.erase(workers_.begin() + static_cast<std::ptrdiff_t>(index));
    std::string death = worker.process.wait();
    // A worker that was already dying when it was stopped still counts as failed.
    if (!worker.running || (stopping_ && !worker.process.has_fatal_message())) return;
    ++report_.seeds;
    fail({.seed = *worker.running, .verdict = Verdict::kCrash, .what = std::move(death)});
    if (!stopping_) start(worker.next + jobs_);
  }

  const std::vector<std::uint64_t>& seeds_;
  const SeedRunnerOptions options_;
  const unsigned jobs_;
  const std::chrono::steady_clock::time_point begun_ = std::chrono::steady_clock::now();
  const double used_before_ = cpu_seconds();
  bool stopping_ = false;
  std::vector<std::uint64_t> hashes_;
  std::vector<Worker> workers_;
  SeedRunnerReport report_;
  const bool progress_ = ::isatty(STDERR_FILENO) == 1;
};

}  // namespace

SeedRunnerReport run_seeds(const std::vector<std::uint64_t>& seeds,
                           const SeedRunnerOptions& options) {
  return SeedRunner(seeds, options).run();
}

namespace {

constexpr std::size_t kKillerColumns = 60;
constexpr std::size_t kOtherColumns = 150;

std::string expected_of(const MutantDescription& line) {
  std::string all;
  for (const std::string_view killer : line.killers) {
    if (killer.empty()) break;
    all += all.empty() ? "" : "; ";
    all += killer;
  }
  return all;
}

// A failure of an unlisted check does not kill the mutant, but is worth investigating.
struct MutantResult {
  SeedRunnerReport report;
  const FailedSeed* shown = nullptr;
  const FailedSeed* other = nullptr;
  std::size_t others = 0;
};

void print_row(const MutantDescription& line, const MutantResult& run_mutant) {
  fmt::print("{:<33} {:>7} {:>6.1f} {:>8}  {:<{}}  {}\n", line.name, run_mutant.report.seeds,
             run_mutant.report.seconds,
             run_mutant.shown == nullptr ? "" : std::to_string(run_mutant.shown->seed),
             run_mutant.shown == nullptr ? "SURVIVES" : detected_by(line, *run_mutant.shown),
             kKillerColumns, expected_of(line));
  if (run_mutant.other != nullptr) {
    std::string reason = reason_of(run_mutant.other->what);
    reason.resize(std::min(reason.size(), kOtherColumns));
    fmt::print("  {} seeds failed another check: seed {}: {}: {}\n", run_mutant.others,
               run_mutant.other->seed, verdict_name(run_mutant.other->verdict), reason);
  }
  std::fflush(stdout);
}

// A run with large bursts of single-record batches can take as long as a hundred others.
bool is_quick(std::uint64_t seed) {
  constexpr std::uint32_t kInFlightFew = 64;
  const auto workload = draw_plan(seed).workload;
  return workload.in_flight_max <= kInFlightFew || workload.producer.batch_bytes > 1;
}

int report_interruption(std::size_t shown) {
  fmt::print("interrupted: {} of {} mutants killed so far\n", shown, kMutantList.size());
  return kInterrupted;
}

}  // namespace

std::string_view detected_by(const MutantDescription& line, const FailedSeed& failed) {
  const std::string reason = reason_of(failed.what);
  for (const std::string_view killer : line.killers) {
    if (!killer.empty() && reason.contains(killer)) return killer;
  }
  return {};
}

namespace {

// Runs the mutant's listed seed and then `seeds`, until one of them detects it. A mutant with a
// directed test gets only its listed seed.
MutantResult search_for(const MutantDescription& line, std::vector<std::uint64_t> seeds,
                        SeedRunnerOptions options) {
  const auto shows = [&line](const FailedSeed& failed) {
    return !detected_by(line, failed).empty();
  };
  options.mutant = line.mutant;
  options.last = shows;
  options.quiet = true;
  options.only_lifecycle = line.lifecycle;
  options.tier = line.tier;
  if (!line.test.empty()) seeds.clear();
  if (line.seed != 0) seeds.insert(seeds.begin(), line.seed);
  MutantResult result{.report = run_seeds(seeds, options)};
  for (const FailedSeed& failed : result.report.failed) {
    const FailedSeed*& first = shows(failed) ? result.shown : result.other;
    if (first == nullptr) first = &failed;
    if (!shows(failed)) ++result.others;
  }
  return result;
}

// Seeds by the values of `only_lifecycle` and `tier` with which they ran.
using SeedsByMode = std::map<std::pair<bool, bool>, std::set<std::uint64_t>>;

// A run has detected a mutant only if it passes without it. The mode is part of the run. Fills in
// only `seeds`, `failed` and `interrupted`.
SeedRunnerReport run_without_mutant(const SeedsByMode& detecting, SeedRunnerOptions options) {
  options.seconds_max = 0;
  SeedRunnerReport all;
  for (const auto& [mode, seeds] : detecting) {
    options.only_lifecycle = mode.first;
    options.tier = mode.second;
    const SeedRunnerReport report = run_seeds({seeds.begin(), seeds.end()}, options);
    if (!report.failed.empty() && (options.only_lifecycle || options.tier)) {
      fmt::print("  the last {} ran with{}{}\n", report.failed.size(),
                 options.only_lifecycle ? " --lifecycle" : "", options.tier ? " --tier" : "");
    }
    all.seeds += report.seeds;
    all.failed.insert(all.failed.end(), report.failed.begin(), report.failed.end());
    all.interrupted = report.interrupted;
    if (all.interrupted) break;
  }
  return all;
}

}  // namespace

int kill_mutants(std::vector<std::uint64_t> seeds, const SeedRunnerOptions& options) {
  std::vector<std::uint64_t> slow;
  std::ranges::remove_copy_if(seeds, std::back_inserter(slow), is_quick);
  std::erase_if(seeds, std::not_fn(is_quick));
  seeds.insert(seeds.end(), slow.begin(), slow.end());
  std::size_t shown = 0;
  std::size_t directed = 0;
  SeedsByMode detecting;
  fmt::print("{:<33} {:>7} {:>6} {:>8}  {:<{}}  {}\n", "bug", "seeds", "s", "at seed",
             "detected by", kKillerColumns, "expected: one of");
  for (const MutantDescription& line : kMutantList) {
    const bool has_test = !line.test.empty();
    if (has_test) {
      fmt::print("{:<33} left to the test {}\n", line.name, line.test);
      ++directed;
      if (line.seed == 0) continue;
    }
    const MutantResult run_mutant = search_for(line, seeds, options);
    if (run_mutant.report.interrupted) return report_interruption(shown);
    const bool detected = run_mutant.shown != nullptr;
    if (detected) detecting[{line.lifecycle, line.tier}].insert(run_mutant.shown->seed);
    if (has_test) {
      fmt::print("  seed {} {} detects it\n", line.seed, detected ? "also" : "no longer");
      continue;
    }
    print_row(line, run_mutant);
    if (detected) ++shown;
  }
  const SeedRunnerReport control = run_without_mutant(detecting, options);
  if (control.interrupted) return report_interruption(shown);
  const std::size_t survived = kMutantList.size() - shown - directed;
  fmt::print(
      "{} of {} mutants killed, {} left to tests, {} survive; without a mutant {} of {} seeds "
      "fail\n",
      shown, kMutantList.size(), directed, survived, control.failed.size(), control.seeds);
  return static_cast<int>(survived > 0 ? Verdict::kSafety : control.worst());
}

}  // namespace lignum::jepsen
