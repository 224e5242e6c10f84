#include "jepsen/explore/model_checker.h"

#include <fmt/format.h>

#include <cstddef>
#include <cstdio>
#include <memory>
#include <ranges>
#include <string>
#include <unordered_set>
#include <utility>
#include <vector>

#include "jepsen/explore/cluster_state.h"
#include "raft/base/function.h"

namespace lignum::jepsen {

namespace {

struct HashOfHash {
  std::size_t operator()(const StateHash& hash) const { return hash.low; }
};

// How a state was reached: for the path to a violation.
struct Step {
  std::shared_ptr<const Step> before;
  Event event;
};

struct Reached {
  ClusterState state;
  std::shared_ptr<const Step> step;
};

std::vector<std::string> path_to(const Scope& scope, const std::shared_ptr<const Step>& last) {
  std::vector<const Step*> steps;
  for (const Step* step = last.get(); step != nullptr; step = step->before.get()) {
    steps.push_back(step);
  }
  std::vector<std::string> path;
  ClusterState state(scope);
  for (const Step* step : steps | std::views::reverse) {
    path.push_back(state.describe(step->event));
    state = state.after(step->event);
  }
  return path;
}

class StateSearch {
 public:
  explicit StateSearch(const Scope& scope) : scope_(scope) {}

  std::vector<Reached> begin() {
    std::vector<Reached> first;
    first.push_back({.state = ClusterState(scope_), .step = nullptr});
    seen_.insert(first.front().state.hash());
    return first;
  }

  // Adds unvisited successors to `next`. Returns false on a violation or when the state limit is
  // exceeded.
  bool go_on(const Reached& reached, std::vector<Reached>& next, Exploration& result) {
    for (const Event& event : reached.state.events()) {
      ++result.events;
      ClusterState state = reached.state.after(event);
      if (!seen_.insert(state.hash()).second) continue;
      auto step = std::make_shared<const Step>(Step{.before = reached.step, .event = event});
      if (!state.violation().empty()) {
        result.violation = state.violation();
        result.path = path_to(scope_, step);
        return false;
      }
      if (state.fulfilled()) ++result.fulfilled;
      next.push_back({.state = std::move(state), .step = std::move(step)});
    }
    return seen_.size() <= scope_.states_max;
  }

  [[nodiscard]] std::size_t states() const { return seen_.size(); }

 private:
  const Scope& scope_;
  // Used only for lookups, never iterated.
  std::unordered_set<StateHash, HashOfHash> seen_;
};

}  // namespace

Exploration explore(const Scope& scope,
                    const CopyableFunction<void(const ExplorationProgress&)>& progress) {
  Exploration result;
  StateSearch search(scope);
  std::vector<Reached> frontier = search.begin();
  while (!frontier.empty()) {
    progress({.depth = result.depth, .states = search.states(), .frontier = frontier.size()});
    std::vector<Reached> next;
    for (Reached& reached : frontier) {
      const bool goes_on = search.go_on(reached, next, result);
      result.states = search.states();
      if (!goes_on) return result;
      // The state is no longer needed once it is expanded.
      reached = {.state = ClusterState(Scope{.replicas = 0}), .step = nullptr};
    }
    frontier = std::move(next);
    ++result.depth;
  }
  result.complete = true;
  return result;
}

namespace {

constexpr int kBroken = 3;
constexpr int kIncomplete = 4;

}  // namespace

int explore_command(const Scope& scope) {
  const Exploration found = explore(scope, [](const ExplorationProgress& progress) {
    fmt::print(stderr, "depth {}: {} states, {} of them new\n", progress.depth, progress.states,
               progress.frontier);
  });
  if (!found.violation.empty()) {
    fmt::print("broken: {}\n", found.violation);
    for (const std::string& event : found.path) fmt::print("  {}\n", event);
    return kBroken;
  }
  fmt::print("{}: {} states, {} events, depth {}; all appends committed in {} states\n",
             found.complete ? "complete, nothing broken" : "given up", found.states, found.events,
             found.depth, found.fulfilled);
  return found.complete ? 0 : kIncomplete;
}

}  // namespace lignum::jepsen
