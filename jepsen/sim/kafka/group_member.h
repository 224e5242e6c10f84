#pragma once

// A simulated Kafka consumer in a consumer group: what the classic protocol (classic_member.h) and
// that of KIP-848 (incremental_member.h) have in common.

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/sim/checker/owner_checker.h"
#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/kafka/kafka_client.h"
#include "jepsen/sim/kafka/kafka_fetcher.h"
#include "raft/base/time.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/consumer_messages.h"

namespace lignum::jepsen {

class Workload;

// Subscribes to all topics that are never deleted, reads its partitions from their committed
// offsets, and commits its positions. It reports all of that to an OwnerChecker. The metadata of a
// committed offset is the checker's number for the commit.
//
// Until quiet(), the member also leaves and rejoins, crashes, and pauses for longer than its
// session timeout. After a pause it first commits, like a consumer that has not noticed that it is
// fenced.
class GroupMember {
 public:
  // The references must outlive this object.
  GroupMember(Workload& workload, SimKafkaClient::Options options, OwnerChecker& checker);
  virtual ~GroupMember() = default;
  GroupMember(const GroupMember&) = delete;
  GroupMember& operator=(const GroupMember&) = delete;

  void begin();
  void quiet();
  // Ends the process.
  void finish() { client_.stop(); }

 protected:
  static constexpr const char* kGroupName = "readers";

  // Sends the next request of the membership protocol, if one is due. Called only while no other
  // is in flight.
  virtual void maintain_membership() = 0;
  // Sends the request with which the member leaves.
  virtual void send_leave() = 0;

  // Sends a request of the membership protocol to the coordinator. `done` is called only if there
  // is a response from a node that still is the coordinator.
  template <class Request, class Done>
  void send_membership(Request request, SimKafkaClient::Api api, Done done, Duration wait = {}) {
    membership_in_flight_ = true;
    client_.send(
        coordinator_target(), std::move(request), api,
        [this, done = std::move(done)](const Request::Response* response) {
          membership_in_flight_ = false;
          if (is_answer(response == nullptr ? std::nullopt : std::optional(response->error))) {
            done(*response);
          }
        },
        wait);
  }

  [[nodiscard]] bool has_coordinator() const { return coordinator_.has_value(); }
  // The sorted names of the topics to subscribe to.
  [[nodiscard]] std::vector<std::string> subscription() const;
  [[nodiscard]] std::set<TopicPartition> owned() const;
  // Starts to read a partition, unless the member owns it already.
  void acquire(const TopicPartition& partition);
  void release(const TopicPartition& partition);
  void release_all();
  // Gives up the partitions and the identity, so that the member joins as a new one.
  void reset_membership();
  // Commits the positions in all owned partitions.
  void commit();
  [[nodiscard]] MonotonicTime now() const { return client_.world().now(); }

  SimKafkaClient client_;
  OwnerChecker& checker_;
  // The identity with which the member commits. `epoch_` is its generation in the classic protocol,
  // and is unset while it must join.
  std::string member_id_;
  std::optional<std::string> instance_;
  std::optional<std::int32_t> epoch_;

 private:
  // A partition in an OffsetFetch request.
  struct OffsetRequest {
    TopicPartition partition;
    // The tenure that needs the offset, if any.
    std::optional<OwnerChecker::TenureId> tenure;
    MonotonicTime invoked;
  };

  void turn();
  // Returns true if it has interrupted the member.
  bool inject_fault();
  void find_coordinator();
  [[nodiscard]] SimKafkaClient::Target coordinator_target() const;
  // Returns false and forgets the coordinator if there is no response, or the coordinator is gone.
  bool is_answer(std::optional<kafka::Code> code);
  void fetch_offsets();
  void on_offset(const OffsetRequest& request,
                 const kafka::OffsetFetch::Response::Partition& response);
  void on_committed(OwnerChecker::CommitId commit, std::optional<kafka::Code> code);

  Workload& workload_;
  KafkaFetcher fetcher_;
  std::map<TopicPartition, OwnerChecker::TenureId> tenures_;
  bool injects_faults_ = false;
  MonotonicTime paused_until_;
  MonotonicTime commit_at_;
  std::optional<HostNumber> coordinator_;
  // Requests in flight.
  bool finding_coordinator_ = false;
  bool membership_in_flight_ = false;
  bool fetching_offsets_ = false;
};

}  // namespace lignum::jepsen
