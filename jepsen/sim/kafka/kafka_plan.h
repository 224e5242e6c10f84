#pragma once

// The parameters of the Kafka clients in one simulated run (kafka_workload.h), and how a seed
// determines them.

#include <cstdint>
#include <optional>

#include "raft/base/time.h"

namespace lignum::jepsen {

struct KafkaPlan {
  // The clients are the last hosts of the network: two producers, a consumer without a consumer
  // group, and the members of one consumer group.
  static constexpr std::uint32_t kMembers = 3;
  static constexpr std::uint32_t kHosts = 3 + kMembers;

  // The number of members that use the protocol of KIP-848. The others use the classic one.
  std::uint32_t incremental_members = 0;
  // Kafka's request.timeout.ms, delivery.timeout.ms and session.timeout.ms.
  Duration request_timeout = 2 * kSecond;
  Duration delivery_timeout = 10 * kSecond;
  Duration session_timeout = 2 * kSecond;
  // Limit for the pause between two bursts of a producer.
  Duration pause_max = 500 * kMillisecond;
  // The number of requests per million that stall their connection.
  std::uint32_t stall_rate = 0;
  // True if shards may forget producers, which limits idempotence (docs/reference/kafka.md,
  // Limits).
  bool evicts_producers = false;
  // True if the run has no faults. Even a producer without idempotence must then keep its order.
  bool fault_free = false;
  // True if corruption may halt groups for good, so that the run never calls settle().
  bool may_not_recover = false;
};

// Returns nullopt for the two thirds of all seeds that have no Kafka clients. The caller sets
// the fields that depend on the faults, and removes the faults if `fault_free` is set.
[[nodiscard]] std::optional<KafkaPlan> draw_kafka_plan(std::uint64_t seed);

}  // namespace lignum::jepsen
