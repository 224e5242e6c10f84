#include "jepsen/sim_command.h"

#include <signal.h>
#include <CLI/CLI.hpp>

#include <algorithm>
#include <atomic>
#include <csignal>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <fstream>
#include <iostream>
#include <limits>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include <fmt/format.h>
#include "cli/config/usage_errors.h"
#include "jepsen/check/linearizability_checker.h"
#include "jepsen/explore/model_checker.h"
#include "jepsen/live/live_command.h"
#include "jepsen/mutants/find_mutant.h"
#include "jepsen/mutants/mutant.h"
#include "jepsen/run_in_subprocess.h"
#include "jepsen/seed_report.h"
#include "jepsen/seed_runner.h"
#include "jepsen/sim/run_plan.h"
#include "storage/text/encoding.h"

namespace lignum::jepsen {

namespace {

constexpr int kUsage = 2;

std::atomic<bool> interrupted{false};

// Running seeds are killed immediately, so no second signal is needed.
void on_signal(int /*signal*/) { interrupted = true; }

// After an interrupt, the results so far are still reported.
void catch_signals() {
  ::signal(SIGINT, on_signal);
  ::signal(SIGTERM, on_signal);
}

struct SimOptions {
  std::optional<std::uint64_t> seed;
  std::string seeds;
  std::string corpus;
  unsigned jobs = 1;
  bool trace = false;
  bool shrink = false;
  bool lifecycle = false;
  bool steady = false;
  bool tier = false;
  std::string mutant;
  bool mutants = false;
  double mutant_seconds = 600;
};

// CLI11 would convert -1, and any overflowing value, to the largest seed.
std::string refuse_seed(const std::string& text) {
  if (parse_integer<std::uint64_t>(text)) return {};
  return fmt::format("invalid seed '{}': expected a number from 0 to {}", text,
                     std::numeric_limits<std::uint64_t>::max());
}

// "A..B", both included.
std::vector<std::uint64_t> parse_range(std::string_view text) {
  const std::size_t dots = text.find("..");
  if (dots == std::string_view::npos) return {};
  const auto first = parse_integer<std::uint64_t>(text.substr(0, dots));
  const auto last = parse_integer<std::uint64_t>(text.substr(dots + 2));
  std::vector<std::uint64_t> seeds;
  if (!first || !last || *last < *first || *last - *first >= kSeedsMax) return seeds;
  for (std::uint64_t more = 0; more <= *last - *first; ++more) seeds.push_back(*first + more);
  return seeds;
}

// One seed per line; '#' starts a comment.
std::optional<std::vector<std::uint64_t>> read_corpus(const std::string& path) {
  std::ifstream file(path);
  if (!file) return std::nullopt;
  std::vector<std::uint64_t> seeds;
  std::string line;
  while (std::getline(file, line)) {
    line.resize(std::min(line.size(), line.find('#')));
    const std::size_t end = line.find_last_not_of(" \t");
    if (end == std::string::npos) continue;
    line.resize(end + 1);
    const auto seed = parse_integer<std::uint64_t>(line);
    if (!seed) return std::nullopt;
    seeds.push_back(*seed);
  }
  if (file.bad() || seeds.empty()) return std::nullopt;
  return seeds;
}

int run_many(const std::vector<std::uint64_t>& seeds, const SeedRunnerOptions& options) {
  const SeedRunnerReport report = run_seeds(seeds, options);
  print_summary(report);
  if (report.interrupted && report.failed.empty()) return kInterrupted;
  return static_cast<int>(report.worst());
}

// Returns kNone for an empty name. Prints an error and returns nullopt for an unknown name or a
// build without mutants.
std::optional<Mutant> mutant_of(const SimOptions& options) {
  if (!kMutantsBuilt && (options.mutants || !options.mutant.empty())) {
    fmt::print(stderr, "jepsen: this build has no mutants; build with the preset 'mutants'\n");
    return std::nullopt;
  }
#ifdef LIGNUM_MUTANTS
  // LIGNUM_MUTANT applies, so that a run of this program can be a directed test.
  if (options.mutant.empty()) return selected_mutant();
#endif
  if (options.mutant.empty()) return Mutant::kNone;
  const auto found = find_mutant(options.mutant);
  if (!found) {
    fmt::print(stderr, "jepsen: unknown mutant '{}'; see jepsen/mutants/mutant_list.h\n",
               options.mutant);
  }
  return found;
}

int run_sim(const SimOptions& options) {
  const auto mutant = mutant_of(options);
  if (!mutant) return kUsage;
#ifdef LIGNUM_MUTANTS
  selected_mutant() = *mutant;
#endif
  if (options.seed) {
    RunPlan plan = draw_plan(*options.seed, options.tier);
    plan.only_lifecycle = options.lifecycle;
    plan.only_steady_faults = options.steady;
    return run_and_print(plan, {.trace = options.trace, .shrink = options.shrink});
  }
  std::vector<std::uint64_t> seeds;
  if (!options.corpus.empty()) {
    const auto corpus = read_corpus(options.corpus);
    if (!corpus) {
      fmt::print(stderr, "jepsen: cannot read seeds from '{}'; expected one seed per line\n",
                 options.corpus);
      return kUsage;
    }
    seeds = *corpus;
  } else {
    seeds = parse_range(options.seeds);
    if (seeds.empty()) {
      fmt::print(stderr,
                 "jepsen: invalid seed range '{}': expected FIRST..LAST with at most {} seeds\n",
                 options.seeds, kSeedsMax);
      return kUsage;
    }
  }
  catch_signals();
  SeedRunnerOptions runner_options{.jobs = options.jobs,
                                   .mutant = *mutant,
                                   .interrupted = &interrupted,
                                   .only_lifecycle = options.lifecycle,
                                   .only_steady_faults = options.steady,
                                   .tier = options.tier};
  if (!options.mutants) return run_many(seeds, runner_options);
  runner_options.seconds_max = options.mutant_seconds;
  return kill_mutants(seeds, runner_options);
}

void add_scenario_flags(CLI::App& sim, SimOptions& options) {
  sim.add_flag("--lifecycle", options.lifecycle, "Run only the scenario with small disks");
  sim.add_flag("--tier", options.tier, "Offload records to an object store, whatever the seed");
  sim.add_flag("--steady", options.steady,
               "Run only the scenario that checks availability during faults")
      ->excludes("--lifecycle", "--tier");
}

void add_scope(CLI::App& explore, Scope& scope) {
  explore.add_option("--replicas", scope.replicas)
      ->check(CLI::Range(1U, 5U))
      ->capture_default_str();
  const auto budget = [&](const char* name, std::uint32_t& count, const char* help) {
    explore.add_option(name, count, help)->check(CLI::Range(0U, 10U))->capture_default_str();
  };
  budget("--elections", scope.elections, "Number of elections");
  budget("--appends", scope.appends, "Number of entries proposed to leaders");
  budget("--crashes", scope.crashes, "Number of replica crashes");
  budget("--drops", scope.drops, "Number of lost messages");
  budget("--duplicates", scope.duplicates, "Number of duplicated messages");
  explore.add_option("--states", scope.states_max, "Maximum number of states, about 1 KB each")
      ->capture_default_str();
}

// Returns an exit code if the arguments are invalid or request help.
std::optional<int> parse(CLI::App& app, const std::vector<std::string>& words) {
  try {
    app.parse(std::vector<std::string>(words.rbegin(), words.rend()));
  } catch (const CLI::CallForHelp&) {
    fmt::print("{}", app.help());
    return 0;
  } catch (const CLI::ParseError& error) {
    fmt::print(stderr, "jepsen: {}\n", cli::usage_error(app, words, error.what()).message());
    return kUsage;
  }
  return std::nullopt;
}

}  // namespace

int run_jepsen(int argc, char** argv) {
  CLI::App app("Fault injection for Lignum", "jepsen");
  app.require_subcommand(1);
  SimOptions options;
  CLI::App* const sim = app.add_subcommand(
      "sim",
      "Simulates whole clusters in virtual time, deterministically from seeds.\n"
      "Exit status: 0 clean, 2 usage, 3 an invariant was violated, 4 the cluster "
      "did not recover after\n"
      "all faults were healed, 5 the simulated program crashed, 7 the report "
      "could not be written,\n"
      "130 interrupted before any failure.");
  CLI::Option* const seed =
      sim->add_option("--seed", options.seed, "Run a single seed")->check(refuse_seed);
  CLI::Option* const seeds =
      sim->add_option("--seeds", options.seeds, "Run FIRST..LAST, and print a summary");
  CLI::Option* const corpus =
      sim->add_option("--corpus", options.corpus, "Run the seeds listed in a file, one per line");
  seed->excludes(seeds)->excludes(corpus);
  seeds->excludes(corpus);
  sim->add_option("--jobs", options.jobs, "Number of worker processes")
      ->check(CLI::Range(1U, kJobsMax))
      ->capture_default_str();
  sim->add_flag("--trace", options.trace,
                "Print every event of the run, or of the run that --shrink finds")
      ->needs(seed);
  sim->add_flag("--shrink", options.shrink, "Reduce a failing run to a minimal set of faults")
      ->needs(seed);
  add_scenario_flags(*sim, options);
  CLI::Option* const mutant =
      sim->add_option("--mutant", options.mutant,
                      "Enable this deliberate bug (jepsen/mutants/mutant_list.h; preset mutants)");
  CLI::Option* const mutants =
      sim->add_flag("--mutants", options.mutants,
                    "Run --seeds with each mutant until a check detects it")
          ->needs(seeds)
          ->excludes(mutant);
  sim->add_option("--mutant-seconds", options.mutant_seconds,
                  "Wall-clock time limit per mutant, regardless of --jobs; does not apply to the "
                  "final runs without a mutant")
      ->needs(mutants)
      ->check(CLI::PositiveNumber)
      ->capture_default_str();
  std::vector<std::string> history;
  CLI::App* const check = app.add_subcommand("check",
                                             "Checks a saved history. Exit status: 0 clean, 2 "
                                             "invalid history, 3 an invariant was violated.");
  check->add_option("file", history, "The history file; - for standard input")
      ->required()
      ->expected(1);
  Scope scope;
  CLI::App* const explore = app.add_subcommand(
      "explore",
      "Model-checks the Raft core: explores every interleaving of events in a small cluster.\n"
      "Exit status: 0 complete and clean, 2 usage, 3 an invariant was violated, 4 too many "
      "states.");
  add_scope(*explore, scope);
  const auto run_live =
      live::add_live_command(app, fmt::format("{}", fmt::join(argv, argv + argc, " ")));
  if (const auto ended = parse(app, {argv + 1, argv + argc})) return *ended;
  if (explore->parsed()) return explore_command(scope);
  if (check->parsed()) return check_command(history, std::cout, std::cerr);
  if (app.got_subcommand("live")) return run_live();
  if (!options.seed && options.seeds.empty() && options.corpus.empty()) {
    fmt::print(stderr, "jepsen: give --seed, --seeds or --corpus; see 'jepsen sim --help'\n");
    return kUsage;
  }
  return run_sim(options);
}

}  // namespace lignum::jepsen
