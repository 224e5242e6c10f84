#include "jepsen/live/fault_plan.h"

#include <algorithm>
#include <charconv>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <sstream>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include "jepsen/live/fault.h"
#include "raft/base/error.h"
#include "raft/base/random.h"

namespace lignum::jepsen::live {

namespace {

// Times are drawn in tenths of a second, so that a script can express the plan exactly.
constexpr std::uint64_t kTenths = 10;
constexpr std::uint64_t kFaultLengthMin = 5;
constexpr std::uint64_t kFaultLengthMax = 150;
constexpr std::uint64_t kGapMax = 200;

double seconds(std::uint64_t tenths) { return static_cast<double>(tenths) / kTenths; }

// `count` different nodes.
std::string draw_nodes(Random& random, std::uint32_t nodes, std::uint64_t count) {
  std::set<std::uint32_t> chosen;
  while (chosen.size() < count) {
    chosen.insert(static_cast<std::uint32_t>(1 + random.below(nodes)));
  }
  return fmt::format("{}", fmt::join(chosen, "+"));
}

std::string draw_target(Random& random, FaultKind::Choice choice, std::uint32_t nodes) {
  if (choice == FaultKind::Choice::kAll || nodes == 1) return "all";
  if (choice == FaultKind::Choice::kPair) return draw_nodes(random, nodes, 2);
  if (choice != FaultKind::Choice::kOne && random.chance(1, 3)) {
    if (choice == FaultKind::Choice::kAny && random.chance(1, 3)) return "all";
    return draw_nodes(random, nodes, 1 + random.below(nodes - 1));
  }
  return random.chance(1, 2) ? "leader" : draw_nodes(random, nodes, 1);
}

// By time, then by name.
void sort(std::vector<PlannedFault>& plan) {
  std::ranges::sort(
      plan, {}, [](const PlannedFault& fault) { return std::pair(fault.at, fault.kind->name); });
}

std::optional<double> parse_seconds(const std::string& text) {
  double value = 0;
  const auto parsed = std::from_chars(text.data(), text.data() + text.size(), value);
  const bool good =
      parsed.ec == std::errc() && parsed.ptr == text.data() + text.size() && value >= 0;
  return good ? std::optional(value) : std::nullopt;
}

// "leader", "meta", "all", or different numbers of nodes, separated by '+'.
bool is_target(const std::string& text, std::uint32_t nodes) {
  if (text == "leader" || text == "meta" || text == "all") return true;
  std::istringstream numbers(text);
  std::set<std::string> seen;
  for (std::string number; std::getline(numbers, number, '+');) {
    const auto value = parse_seconds(number);
    const bool whole = value && std::to_string(static_cast<std::uint32_t>(*value)) == number;
    if (!whole || *value < 1 || *value > nodes || !seen.insert(number).second) return false;
  }
  return !seen.empty();
}

}  // namespace

std::vector<PlannedFault> draw_plan(const PlanOptions& options) {
  std::map<FaultKind::Track, std::vector<const FaultKind*>> tracks;
  for (const FaultKind* const kind : options.kinds) tracks[kind->track].push_back(kind);
  std::vector<PlannedFault> plan;
  for (const auto& [track, kinds] : tracks) {
    Random random(options.seed, fmt::format("lane {}", std::to_underlying(track)));
    std::uint64_t at = random.below(kGapMax / 2);
    while (true) {
      const std::uint64_t length =
          kFaultLengthMin + random.below(kFaultLengthMax - kFaultLengthMin);
      const FaultKind* const kind = kinds[random.below(kinds.size())];
      std::string target = draw_target(random, kind->choice, options.nodes);
      if (seconds(at + length) > options.seconds) break;
      plan.push_back({.at = seconds(at),
                      .length = seconds(length),
                      .kind = kind,
                      .target = std::move(target)});
      at += length + random.below(kGapMax);
    }
  }
  sort(plan);
  return plan;
}

std::vector<PlannedFault> draw_steady_plan(const PlanOptions& options) {
  // This begins once the previous culprit has caught up. It then still counts as recovering.
  constexpr double kQuietSeconds = 10;
  Random random(options.seed, "steady");
  std::vector<PlannedFault> plan;
  for (auto kinds = options.kinds; !kinds.empty(); kinds.pop_back()) {
    std::swap(kinds[random.below(kinds.size())], kinds.back());
    const char* const target = random.chance(1, 2) ? "meta" : "leader";
    plan.push_back({.at = kQuietSeconds,
                    .length = options.seconds,
                    .kind = kinds.back(),
                    .target = kinds.back()->choice == FaultKind::Choice::kAll ? "all" : target});
    plan.back().at += static_cast<double>(plan.size() - 1) * (options.seconds + kQuietSeconds);
  }
  return plan;
}

Result<std::vector<PlannedFault>> parse_script(std::string_view text, std::uint32_t nodes) {
  std::vector<PlannedFault> plan;
  std::istringstream lines{std::string(text)};
  int number = 0;
  for (std::string line; std::getline(lines, line);) {
    ++number;
    std::istringstream words(line.substr(0, line.find('#')));
    std::string at;
    if (!(words >> at)) continue;
    std::string name;
    std::string target;
    std::string separator;
    std::string length;
    std::string rest;
    words >> name >> target >> separator >> length;
    PlannedFault fault{.kind = find_fault(name), .target = target};
    const auto begin = parse_seconds(at);
    const auto lasts = parse_seconds(length);
    if (!begin || !lasts || fault.kind == nullptr || separator != "for" || words >> rest ||
        !is_target(target, nodes)) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("invalid fault on line {} of the script: '{}'; expected SECONDS "
                              "FAULT NODES for SECONDS, such as '12.5 kill leader for 4'",
                              number, line));
    }
    fault.at = *begin;
    fault.length = *lasts;
    plan.push_back(std::move(fault));
  }
  sort(plan);
  return plan;
}

std::string script_line(const PlannedFault& fault) {
  return fmt::format("{} {} {} for {}", fault.at, fault.kind->name, fault.target, fault.length);
}

}  // namespace lignum::jepsen::live
