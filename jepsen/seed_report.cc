#include "jepsen/seed_report.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <istream>
#include <map>
#include <set>
#include <sstream>
#include <string>
#include <string_view>
#include <utility>

#include "jepsen/sim/env/world.h"
#include "jepsen/sim/nemesis/sim_nemesis.h"
#include "jepsen/sim/run.h"
#include "jepsen/sim/workload/workload.h"
#include "raft/base/check.h"
#include "raft/base/time.h"

namespace lignum::jepsen {

namespace {

// Names are serialized as single tokens.
std::string word_of(std::string_view name) {
  std::string word(name);
  std::ranges::replace(word, ' ', '_');
  return word;
}

std::string_view read_name(std::istream& in) {
  std::string word;
  in >> word;
  std::ranges::replace(word, '_', ' ');
  return intern_name(word);
}

std::string encode(const std::map<std::string_view, std::uint64_t>& counts) {
  std::string text = fmt::format(" {}", counts.size());
  for (const auto& [name, count] : counts) text += fmt::format(" {} {}", word_of(name), count);
  return text;
}

std::map<std::string_view, std::uint64_t> read_counts(std::istream& in) {
  std::size_t size = 0;
  in >> size;
  std::map<std::string_view, std::uint64_t> counts;
  for (std::size_t i = 0; i < size; ++i) {
    const std::string_view name = read_name(in);
    in >> counts[name];
  }
  return counts;
}

}  // namespace

std::string_view intern_name(const std::string& name) {
  static std::set<std::string> names;
  return *names.insert(name).first;
}

std::string report_line(const RunReport& report) {
  const WorkloadCounts& counts = report.counts;
  std::string line =
      fmt::format("{} {} {} {} {} {} {} {} {} {} {} {} {} {} {} {}", report.seed,
                  static_cast<int>(report.verdict), report.trace_hash, to_micros(report.simulated),
                  to_micros(report.ended), report.steps, counts.acked, counts.requests,
                  counts.records, counts.unknown, counts.failed, counts.mismatches, counts.reads,
                  counts.tailed, counts.killed, report.snapshots) +
      encode(report.faults) + encode(report.buggify_points) +
      fmt::format(" {}", report.injected.size());
  for (const InjectionRecord& injection : report.injected) {
    line += fmt::format(" {} {} {} {} {}", injection.id.kind, injection.id.number,
                        to_micros(injection.at), injection.node, word_of(injection.what));
  }
  std::string what = report.what;
  std::ranges::replace(what, '\n', ' ');
  return line + " " + what;
}

RunReport parse_report(const std::string& line) {
  std::istringstream in(line);
  RunReport report;
  WorkloadCounts& counts = report.counts;
  int verdict = 0;
  std::int64_t simulated_us = 0;
  std::int64_t ended_us = 0;
  in >> report.seed >> verdict >> report.trace_hash >> simulated_us >> ended_us >> report.steps >>
      counts.acked >> counts.requests >> counts.records >> counts.unknown >> counts.failed >>
      counts.mismatches >> counts.reads >> counts.tailed >> counts.killed >> report.snapshots;
  report.verdict = static_cast<Verdict>(verdict);
  report.simulated = Duration(simulated_us);
  report.ended = monotonic_time(ended_us);
  report.faults = read_counts(in);
  report.buggify_points = read_counts(in);
  std::size_t injected = 0;
  in >> injected;
  for (std::size_t i = 0; i < injected; ++i) {
    InjectionRecord injection;
    std::int64_t at_us = 0;
    in >> injection.id.kind >> injection.id.number >> at_us >> injection.node;
    injection.at = monotonic_time(at_us);
    injection.what = read_name(in);
    report.injected.push_back(injection);
  }
  CHECK(!in.fail());
  std::getline(in >> std::ws, report.what);
  return report;
}

namespace {

void print_counts(const WorkloadCounts& counts, std::uint64_t snapshots) {
  fmt::print(
      "  acked appends {} in {} requests, records {}, unknown {}, refused {}, mismatches {}, reads "
      "{}, "
      "tailed records {}, clients killed {}, snapshots sent {}\n",
      counts.acked, counts.requests, counts.records, counts.unknown, counts.failed,
      counts.mismatches, counts.reads, counts.tailed, counts.killed, snapshots);
}

template <class Counts>
void print_by_name(const char* title, const Counts& counts) {
  fmt::print("  {}:", title);
  std::string_view between = " ";
  for (const auto& [name, count] : counts) {
    fmt::print("{}{} {}", std::exchange(between, ", "), name, count);
  }
  fmt::print("{}\n", counts.empty() ? " none" : "");
}

}  // namespace

Verdict SeedRunnerReport::worst() const {
  for (const Verdict verdict : {Verdict::kSafety, Verdict::kCrash, Verdict::kLiveness}) {
    if (std::ranges::find(failed, verdict, &FailedSeed::verdict) != failed.end()) return verdict;
  }
  return Verdict::kClean;
}

void print_report(const RunReport& report) {
  fmt::print("  {}{}{}\n", verdict_name(report.verdict), report.what.empty() ? "" : ": ",
             report.what);
  if (report.verdict == Verdict::kCrash) return;
  fmt::print("  simulated {:.3f} s in {} events, trace {:016x}\n", to_seconds(report.simulated),
             report.steps, report.trace_hash);
  print_counts(report.counts, report.snapshots);
  print_by_name("faults", report.faults);
  print_by_name("rare paths", report.buggify_points);
}

void print_summary(const SeedRunnerReport& report) {
  const double simulated = to_seconds(report.simulated);
  if (report.interrupted) fmt::print("interrupted, after ");
  fmt::print("{} seeds, {} failed, {:.0f} s simulated in {:.1f} s by {} processes: ", report.seeds,
             report.failed.size(), simulated, report.seconds, report.jobs);
  fmt::print("{:.0f} simulated seconds per second per process, {:.0f} per CPU second\n",
             simulated / report.seconds / report.jobs, simulated / report.cpu_seconds);
  fmt::print(
      "  {} of the seeds with a crash or a partition, {} append requests acknowledged in those\n",
      report.disrupted_seeds, report.requests_in_disrupted);
  fmt::print("  {} events, traces {:016x}\n", report.steps, report.hash);
  print_counts(report.counts, report.snapshots);
  print_by_name("faults", report.faults);
  print_by_name("rare paths", report.buggify_points);
}

}  // namespace lignum::jepsen
