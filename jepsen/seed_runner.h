#pragma once

// Runs many simulated runs in a few processes.
//
// Each worker is a fork of this process and takes every n-th seed. If a CHECK or a signal ends a
// worker, its seed counts as crashed, and a new worker continues with the next seed.

#include <atomic>
#include <cstdint>
#include <functional>
#include <string_view>
#include <vector>

#include "jepsen/mutants/mutant.h"
#include "jepsen/mutants/mutant_list.h"
#include "jepsen/seed_report.h"

namespace lignum::jepsen {

inline constexpr unsigned kJobsMax = 64;
inline constexpr std::uint64_t kSeedsMax = 10'000'000;
// Exit code of a program whose runs were interrupted before one of them failed.
inline constexpr int kInterrupted = 130;

struct SeedRunnerOptions {
  unsigned jobs = 1;
  // The deliberate bug of every run; only in builds with such bugs.
  Mutant mutant = Mutant::kNone;
  // Returns true if no run may follow this failed one. Null: always continue.
  std::function<bool(const FailedSeed&)> last{};
  // Start no further runs after this many seconds; 0: no limit.
  double seconds_max = 0;
  // When this becomes true, running seeds are stopped and no others are started. May be null.
  const std::atomic<bool>* interrupted = nullptr;
  // Do not print failing seeds.
  bool quiet = false;
};

// Runs the seeds. Shows progress on a terminal, and prints every failing seed.
[[nodiscard]] SeedRunnerReport run_seeds(const std::vector<std::uint64_t>& seeds,
                                         const SeedRunnerOptions& options);

// Returns the check of the list that made the seed fail. Empty if the seed failed for another
// reason, such as another crash: that does not prove that the check works.
[[nodiscard]] std::string_view detected_by(const MutantLine& line, const FailedSeed& failed);

// Runs the seeds in order with each bug, until a check that the list names fails, for at most
// `seconds_max` of the options. Then runs the same seeds without a bug; they must be clean. Prints
// a table. Returns 0 if every bug was detected and the runs without bugs are clean, otherwise
// kInterrupted or an exit code of Verdict.
[[nodiscard]] int kill_mutants(const std::vector<std::uint64_t>& seeds,
                               const SeedRunnerOptions& options);

}  // namespace lignum::jepsen
