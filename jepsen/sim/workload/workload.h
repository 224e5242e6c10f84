#pragma once

// The complete client workload of one run of the cluster simulator (jepsen/sim/run.h), and its
// plan. A user is a simulated application with its own client.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/sim/env/sim_client.h"
#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/kafka/kafka_plan.h"
#include "jepsen/sim/workload/deletion_workload.h"
#include "jepsen/sim/workload/growth_workload.h"
#include "jepsen/sim/workload/record_registry.h"
#include "jepsen/sim/workload/retention_workload.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

// The share of each kind of operation, in percent. The remaining operations are plain appends.
struct WorkloadMix {
  // Appends that succeed only if the shard ends at an expected offset.
  std::uint32_t conditional = 5;
  std::uint32_t read = 15;
  std::uint32_t trim = 0;
};

// The parameters of a workload.
struct WorkloadPlan {
  // True if reads from disks may fail, so tails may skip unreadable records.
  bool unreadable = false;
  std::uint32_t users = 3;
  std::uint32_t streams = 1;
  // Shards per stream.
  std::uint32_t shards = 2;
  // The range of the pause between two operations of a user.
  Duration pause_min = 2 * kMillisecond;
  Duration pause_max = 60 * kMillisecond;
  // Limit on the pending appends of a user.
  std::uint32_t in_flight_max = 16;
  // Limit on the appends that a user issues at once.
  std::uint32_t burst_max = 4;
  std::size_t value_bytes_max = 400;
  WorkloadMix mix;
  // Number of users that follow a tail over all streams.
  std::uint32_t tails = 1;
  // How often the client process of a user is killed, per million operations.
  std::uint32_t kill_rate = 0;
  net::ProducerSettings producer;
  // Whether the run has an extra stream that is repeatedly deleted and created again
  // (deletion_workload.h). If unset, one in four runs has it.
  std::optional<bool> recreates{};
  // Whether the run has an extra stream with a size limit. If unset, one in four runs has it.
  std::optional<bool> retains{};
  // Whether the run has an extra stream whose records are erased.
  bool erases = false;
  // Whether the run has an extra stream whose deletions wait: DeletionWorkload::Kind::kUndone or
  // kExpired.
  std::optional<DeletionWorkload::Kind> waiting_deletions{};
  // Whether the run has an extra stream that is compacted (compaction_workload.h).
  bool compacts = false;
  // The retention time of an extra stream that tests expiry by age (retention_workload.h). With 0,
  // the run has no such stream. Set it only if the monotonic clocks of the run do not drift.
  Duration retention_time{};
  // Whether the run has an extra stream that keeps getting more shards (growth_workload.h).
  bool grows = false;
  // Number of readers that keep resuming their tails from saved positions (resuming_reader.h).
  std::uint32_t resuming_readers = 0;
  // The Kafka clients, if the run has any (kafka/kafka_workload.h).
  std::optional<KafkaPlan> kafka{};
};

struct WorkloadCounts {
  // Successful append calls.
  std::uint64_t acked = 0;
  // Acknowledged append requests. Each request carries one batch, with the records of one or more
  // append calls.
  std::uint64_t requests = 0;
  // Acknowledged records.
  std::uint64_t records = 0;
  // Appends whose outcome is unknown, and appends that definitely failed.
  std::uint64_t unknown = 0;
  std::uint64_t failed = 0;
  // Conditional appends that were refused because the shard ended at another offset.
  std::uint64_t mismatches = 0;
  // Successful reads, records that tails delivered, and client processes that were killed.
  std::uint64_t reads = 0;
  std::uint64_t tailed = 0;
  std::uint64_t killed = 0;
};

// A stream as the users know it.
struct WorkloadStream {
  std::string name;
  StreamId id;
  std::uint32_t shards = 0;
};

class ClientWorkload;
class KafkaWorkload;
class ResumingReader;
class SimNode;

// The load of a simulated run: runs several users and records what they saw in one History, which
// is checked at the end of the run.
//
// Each user has a client process that may be killed and replaced. Users append with an idempotent
// producer, append conditionally, read linearizably, follow tails, and trim. Owned by a Run.
class Workload {
 public:
  // `nodes` is the number of cluster nodes, which occupy the first host numbers of `network`. The
  // users get the next `plan.users` host numbers, and the resuming readers those after them.
  Workload(World& world, SimNetwork& network, HostNumber nodes, const WorkloadPlan& plan);
  ~Workload();
  Workload(const Workload&) = delete;
  Workload& operator=(const Workload&) = delete;

  // Creates the streams, however long that takes, then starts the users.
  void begin();
  // Adds an existing stream to the streams that the users work with.
  void add(WorkloadStream stream) { streams_.push_back(std::move(stream)); }
  // True once begin() has created the streams and started the users.
  [[nodiscard]] bool running() const { return running_; }
  // Makes the users and readers stop starting new operations.
  void quiet();
  // Tests that the cluster is available: every user appends once to every shard. Calls `done` when
  // all appends are acknowledged.
  void probe(CopyableFunction<void()> done);
  // False from the end of probe() until the Kafka clients have settled. They report a violation if
  // that takes too long.
  [[nodiscard]] bool kafka_idle() const;
  // True if every append has its outcome.
  [[nodiscard]] bool idle() const;
  // Records the outcome of every pending append as unknown in the history. Call it at the end of
  // the run.
  void finish();
  // Kills the client process of a user.
  void kill_client(std::uint32_t user);
  // Called after every event on a node.
  void observe(SimNode& node);

  // The current client of the first user, which the workloads of extra streams share.
  [[nodiscard]] SimClient& shared_client();
  [[nodiscard]] History& history() { return history_; }
  // Returns the registry of all appended records, with which the results of reads are compared.
  [[nodiscard]] RecordRegistry& registry() { return registry_; }
  [[nodiscard]] const WorkloadCounts& counts() const { return counts_; }
  [[nodiscard]] const std::vector<WorkloadStream>& streams() const { return streams_; }
  [[nodiscard]] std::uint32_t users() const { return plan_.users; }
  // Streams whose deletion was acknowledged. No shard of them may exist at the end.
  [[nodiscard]] std::set<StreamId> deleted_streams() const;
  // True if the bytes of a file contain a record whose erasure was acknowledged.
  [[nodiscard]] bool has_erased_record(Bytes file) const;
  // Returns the key of a shard if it is one of those in the history.
  [[nodiscard]] std::optional<ShardKey> find_shard(const std::string& stream,
                                                   std::int32_t shard) const;
  // Checks records of a stream that is not in the history, if a workload knows its contents.
  void verify_fetched(const FetchedRecords& fetched);

 private:
  friend class ClientWorkload;
  friend class GroupMember;
  friend class KafkaFetcher;
  friend class KafkaProducer;
  friend class KafkaWorkload;
  friend class TailOrderChecker;
  friend class ResumingReader;
  friend class BackupWorkload;

  // Lets every reader read to the end of the log once more.
  void settle();
  void create(std::size_t stream);
  void begin_trim_workloads();
  // Called when the client of the first user was killed. The workloads of the extra streams also
  // use that client.
  void client_lost();
  [[nodiscard]] std::uint32_t new_client() { return next_client_++; }
  // Returns the number of a new tail in the history.
  [[nodiscard]] std::uint32_t new_tail() { return next_tail_++; }
  [[nodiscard]] std::vector<std::string> endpoints() const;

  World& world_;
  SimNetwork& network_;
  const HostNumber nodes_;
  const WorkloadPlan plan_;
  History history_;
  WorkloadCounts counts_;
  RecordRegistry registry_;
  std::vector<WorkloadStream> streams_;
  // These workloads must outlive the clients, which hold callbacks into them.
  std::vector<std::unique_ptr<DeletionWorkload>> trim_workloads_;
  std::unique_ptr<RetentionWorkload> retention_workload_;
  std::unique_ptr<GrowthWorkload> growth_workload_;
  std::vector<std::unique_ptr<ClientWorkload>> users_;
  std::vector<std::unique_ptr<ResumingReader>> resuming_readers_;
  std::unique_ptr<KafkaWorkload> kafka_;
  std::uint32_t next_client_ = 1;
  std::uint32_t next_tail_ = kHistoryClientsMax / 2;
  bool running_ = false;
};

}  // namespace lignum::jepsen
