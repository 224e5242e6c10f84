#pragma once

// The Kafka clients of a simulated run. They reach the nodes' real Kafka front end through the same
// port as the native clients, and use the same streams.

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "jepsen/sim/checker/owner_checker.h"
#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/kafka/group_member.h"
#include "jepsen/sim/kafka/kafka_client.h"
#include "jepsen/sim/kafka/kafka_fetcher.h"
#include "jepsen/sim/kafka/kafka_plan.h"
#include "jepsen/sim/kafka/kafka_producer.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

class Workload;

// Runs a producer with idempotence and one without, the members of a consumer group, and a consumer
// that keeps seeking in all topics. Owned by a Workload, whose methods of the same names call
// these.
class KafkaWorkload {
 public:
  // The workload must outlive this object, and its streams must exist.
  KafkaWorkload(Workload& workload, const KafkaPlan& plan);

  void begin();
  void quiet();
  // Called after all faults have ended. Within a deadline, every partition must accept batches, be
  // read from its start to its end, and get a new committed offset. Then the clients end.
  void settle();
  // False until all of that has happened.
  [[nodiscard]] bool idle() const { return !settle_from_; }
  // Ends the clients. May be called repeatedly.
  void finish();

  // Tells the OwnerChecker the assignments that the node has applied. Called after its events.
  void observe(SimNode& node);

 private:
  // The options of the client on the `index`-th of the workload's hosts.
  [[nodiscard]] SimKafkaClient::Options client_options(std::uint32_t index, std::string name) const;
  // Moves the consumer to another position or partition.
  void seek();
  void check_settled();
  // Describes what settle() still waits for; empty if nothing.
  [[nodiscard]] std::string unsettled() const;

  Workload& workload_;
  const KafkaPlan plan_;
  OwnerChecker checker_;
  KafkaProducer idempotent_producer_;
  KafkaProducer plain_producer_;
  SimKafkaClient consumer_;
  KafkaFetcher fetcher_;
  std::vector<std::unique_ptr<GroupMember>> members_;

  bool running_ = false;
  std::optional<MonotonicTime> settle_from_;
  // While settling: the partitions of the history, and the offsets up to which they must be read.
  std::map<TopicPartition, Offset> ends_;
  // The highest sum of the consumer's positions up to those offsets, and the time that its
  // increases have added to the deadline.
  std::uint64_t progress_max_ = 0;
  Duration extension_ = Duration::zero();
  // The encoded members that each node has applied last.
  std::map<HostNumber, std::string> applied_members_;
};

}  // namespace lignum::jepsen
