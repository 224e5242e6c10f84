#include "jepsen/sim/kafka/kafka_plan.h"

#include <algorithm>
#include <array>
#include <cstdint>
#include <optional>

#include "jepsen/sim/env/world.h"
#include "raft/base/random.h"
#include "raft/base/time.h"

namespace lignum::jepsen {

namespace {

// A seed has Kafka clients if its remainder is listed. The list omits the remainders of the
// regression seeds that are older than these clients, so that their runs stay the same.
constexpr std::uint64_t kKafkaSeedModulus = 75;
constexpr std::array<std::uint64_t, 23> kKafkaSeedRemainders = {
    0, 15, 19, 22, 24, 27, 28, 29, 30, 31, 33, 36, 38, 50, 55, 61, 62, 64, 67, 68, 70, 71, 74};

}  // namespace

std::optional<KafkaPlan> draw_kafka_plan(std::uint64_t seed) {
  if (!std::ranges::binary_search(kKafkaSeedRemainders, seed % kKafkaSeedModulus)) {
    return std::nullopt;
  }
  Random random(seed, "kafka");
  KafkaPlan plan;
  plan.fault_free = random.chance(1, 10);
  plan.pause_max = draw_between(random, 300, 1'500) * kMillisecond;
  plan.session_timeout = draw_between(random, 1'000, 4'000) * kMillisecond;
  // In a fifth of the runs, members of both protocols compete for the consumer group.
  const auto some = static_cast<std::uint32_t>(1 + random.below(KafkaPlan::kMembers - 1));
  const std::uint32_t all_or_none = random.chance(1, 2) ? KafkaPlan::kMembers : 0;
  plan.incremental_members = random.chance(1, 5) ? some : all_or_none;
  if (plan.fault_free) return plan;
  plan.request_timeout = draw_between(random, 500, 3'000) * kMillisecond;
  plan.delivery_timeout = plan.request_timeout * draw_between(random, 1, 10);
  plan.stall_rate = static_cast<std::uint32_t>(random.below(30'000));
  return plan;
}

}  // namespace lignum::jepsen
