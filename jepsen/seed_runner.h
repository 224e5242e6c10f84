#pragma once

// Runs many simulations in parallel worker processes, for `jepsen sim`. Each run simulates a whole
// cluster under faults and is determined by one random seed.
//
// Each worker is a fork of this process and takes every n-th seed. If a CHECK or a signal kills a
// worker, its seed counts as crashed and a new worker continues with the next seed.

#include <atomic>
#include <cstdint>
#include <string_view>
#include <vector>

#include "jepsen/mutants/mutant.h"
#include "jepsen/mutants/mutant_list.h"
#include "jepsen/seed_report.h"
#include "raft/base/function.h"

namespace lignum::jepsen {

inline constexpr unsigned kJobsMax = 64;
inline constexpr std::uint64_t kSeedsMax = 10'000'000;
// Exit code of a program whose runs were interrupted before one of them failed.
inline constexpr int kInterrupted = 130;

struct SeedRunnerOptions {
  // The number of worker processes, at most kJobsMax.
  unsigned jobs = 1;
  // The mutant (a deliberate bug, see mutants/mutant.h) to enable in every run. Requires a build
  // with mutants.
  Mutant mutant = Mutant::kNone;
  // Called for each failed seed. Returns true to stop after this failure. If null, all seeds run.
  CopyableFunction<bool(const FailedSeed&)> last{};
  // Start no further runs after this many seconds; 0: no limit.
  double seconds_max = 0;
  // When this becomes true, running seeds are stopped and no others are started. May be null.
  const std::atomic<bool>* interrupted = nullptr;
  // Do not print failing seeds.
  bool quiet = false;
  // See RunPlan::only_lifecycle and only_steady_faults.
  bool only_lifecycle = false;
  bool only_steady_faults = false;
  // See draw_plan().
  bool tier = false;
};

// Runs the seeds. Shows progress on a terminal, and prints every failing seed.
[[nodiscard]] SeedRunnerReport run_seeds(const std::vector<std::uint64_t>& seeds,
                                         const SeedRunnerOptions& options);

// Returns the element of `line.killers` (the checks that should detect the mutant) that matches the
// failure message. Empty if the seed failed for another reason, such as an unrelated crash, which
// does not show that the check works.
[[nodiscard]] std::string_view detected_by(const MutantDescription& line, const FailedSeed& failed);

// For each mutant without a directed test, runs its listed seed and then `seeds` until one of its
// expected checks fails or `options.seconds_max` has passed. For the others, runs only the listed
// seed, which need not detect the mutant. Then runs the detecting seeds without a mutant; they must
// pass. Prints a table. Returns 0 if every mutant was killed (detected) and the control runs are
// clean; otherwise kInterrupted or a Verdict exit code.
[[nodiscard]] int kill_mutants(std::vector<std::uint64_t> seeds, const SeedRunnerOptions& options);

}  // namespace lignum::jepsen
