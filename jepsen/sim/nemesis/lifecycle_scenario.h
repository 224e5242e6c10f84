#pragma once

// A simulator scenario in which the features that share a node's disk work on the same streams. It
// runs after the main simulation if RunPlan::lifecycle is set.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "jepsen/sim/checker/replica_log.h"
#include "jepsen/sim/checker/space_checker.h"
#include "jepsen/sim/env/sim_client.h"
#include "jepsen/sim/env/sim_disk.h"
#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/nemesis/log_corruption.h"
#include "jepsen/sim/nemesis/membership_churn.h"
#include "jepsen/sim/workload/backup_workload.h"
#include "jepsen/sim/workload/document_workload.h"
#include "jepsen/sim/workload/placement_workload.h"
#include "jepsen/sim/workload/shard_move_workload.h"
#include "jepsen/sim/workload/tier_workload.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

// Three nodes with small disks and a disk limit store an evictable stream, a protected one and a
// compacted one. Their records compress 1 to 20 times, sometimes more slowly than they arrive. A
// client erases, trims, moves, grows and reconfigures the streams, nodes lose power in the middle
// of writes, and one node is replaced by an empty one of the same size. Each violation names its
// check:
//
//   cause     every deletion was requested, is due to retention, or evicts what did not fit
//   recovers  afterwards all replicas are complete, appends succeed, and erased bytes are gone
//   rests     without appends, the nodes stop writing
//   ledger    the accounts then match the files, and a node above its limit paces appends and warns
//   documents policies and the other documents behave as registers (DocumentWorkload)
//
// Backups run during the load, and each is restored and compared with the acknowledged records.
// Logs are corrupted, and must be repaired in the space that is left.
//
// With a tier, at least one stream is tiered, and the disk limit must delete none of its records.
// Backups then continue during the recovery, because only they can empty the disks.
class LifecycleScenario final : public NodeObserver {
 public:
  struct Options {
    bool tier = false;
    bool gossips = false;
  };
  // The world must outlive this object, and must run no events after play(). The scenario draws its
  // own settings, because those of the main simulation can make replication arbitrarily slow.
  LifecycleScenario(World& world, Options options);

  // Runs the scenario to its end or to the first violation.
  void play();

  void on_settled(SimNode& node) override {
    checker_.observe(node);
    if (tier_) tier_->observe(node);
  }
  void on_down(SimNode& node) override;
  void on_refused(SimNode& node, const std::string& why) override;
  void on_repairing(SimNode& node, std::size_t /*groups*/) override {
    if (!corrupted_.contains(node.number())) on_refused(node, "a log is corrupt");
  }
  void on_joining(SimNode& node) override { placement_.join(node); }

 private:
  struct Stream {
    std::string name;
    // How many bytes of each record do not compress.
    std::size_t random_bytes = 0;
    // The number of distinct keys if the stream is compacted, and otherwise 0.
    std::uint64_t keys = 0;
    // The policy with which the stream is created.
    SpaceChecker::Policy policy{};
    // Whether a change of the policy is in flight, and whether another policy may be in force.
    bool reconfiguring = false;
    bool reconfigured = false;
    // The number of records to append during the faults, and how many were appended.
    std::uint64_t planned = 0;
    std::uint64_t sent = 0;
    // Set if the stream is tiered.
    std::optional<std::int64_t> local_retention_ms{};
    StreamId id{};
  };
  using Position = std::pair<ShardKey, Offset>;
  using Markers = std::map<Position, std::string>;
  enum class Change : std::uint8_t {
    kErase,
    kTrim,
    kMove,
    kGrow,
    kPowerCut,
    kPolicy,
    kBackup,
    kCorrupt,
    kCount
  };

  [[nodiscard]] bool uses(Change change) const {
    return (features_ >> std::to_underlying(change) & 1U) != 0;
  }
  [[nodiscard]] std::vector<SimNode*> make_nodes();
  [[nodiscard]] std::unique_ptr<SimClient> make_client(HostNumber host,
                                                       std::vector<std::string> endpoints);
  void draw_streams();
  void draw_tiered_streams();
  void back_up();
  // Runs until `missing` returns an empty text. After a few minutes, that text is a violation.
  bool wait_for(const CopyableFunction<std::string()>& missing);
  void send(net::Call call, CopyableFunction<void(const net::CallResult&)> succeeded = {});
  bool create(Stream& stream);
  void append(Stream& stream);
  void load(Duration duration, std::uint64_t until_percent);
  void load_step(std::uint64_t steps_left, std::uint64_t until_percent);
  void change_stream();
  [[nodiscard]] SpaceChecker::Policy draw_policy(const Stream& stream);
  void set_policy(Stream& stream, const SpaceChecker::Policy& policy, bool is_original);
  bool restore_policies();
  void delay_metadata();
  void cut_power();
  void corrupt_log();
  bool replace_node();
  // Returns whether the cluster repairs itself, accepts appends again, and settles in time.
  [[nodiscard]] bool wait_for_recovery();
  void wipe_stuck_node();
  // Each of these describes what has yet to happen, or returns an empty text.
  [[nodiscard]] std::string unreplicated() const;
  [[nodiscard]] std::string unrepaired();
  [[nodiscard]] std::string still_writing();
  [[nodiscard]] std::string unpurged(const SimNode& node) const;
  [[nodiscard]] std::string unsettled();
  bool verify_records(const SimNode& node);
  [[nodiscard]] Result<void> verify_restored(SimDisk& disk,
                                             const std::vector<ShardExtent>& sections) const;
  // Describes the first of the `expected` records that is neither found nor deleted, if any.
  [[nodiscard]] std::string first_missing(const Markers& expected, const Markers& found) const;

  World& world_;
  Random random_;
  SimNetwork network_;
  SpaceChecker checker_{world_};
  // Whether the run is arranged so that evictions meet the other jobs. Independent draws rarely
  // achieve that. The parity of the seed decides, so that every range of seeds has such runs.
  const bool overflows_ = world_.seed() % 2 == 0;
  const NodePlan plan_;
  std::vector<std::unique_ptr<SimNode>> owned_nodes_;
  const std::vector<SimNode*> nodes_ = make_nodes();
  SimInternalClient internal_client_{world_, network_, nodes_};
  DiskLosses losses_{world_, nodes_};
  PlacementWorkload placement_{world_, network_, nodes_, losses_};
  const std::unique_ptr<TierWorkload> tier_;
  // When wait_for() takes the next backup.
  MonotonicTime next_backup_ = MonotonicTime::max();
  BackupWorkload backups_{world_, nodes_,
                          std::bind_front(&LifecycleScenario::verify_restored, this), tier_.get()};
  CorruptionInjector corruption_{nodes_, {}};
  // The nodes whose logs were ever corrupted.
  std::set<HostNumber> corrupted_;
  std::unique_ptr<SimClient> client_;
  DocumentWorkload documents_{world_, *client_};
  // Every other hundred of seeds changes documents. The seeds that are known to expose bugs of the
  // disk jobs lie in the rest, and additional requests would change their runs.
  const bool changes_documents_ = world_.seed() / 100 % 2 == 1;
  std::vector<Stream> streams_;
  // Which of the changes and faults this run uses, one bit each.
  std::uint64_t features_ = 0;
  std::uint64_t next_record_ = 0;
  std::size_t open_appends_ = 0;
  // The marker of each acknowledged record that compaction must not remove.
  Markers acked_;
  // The records whose erasure was requested, and the markers of those where it was acknowledged.
  std::set<Position> erasing_;
  std::set<std::string> erased_;
  // The values of acked_ and erased_ when the latest backup began.
  Markers acked_before_backup_;
  std::set<std::string> erased_before_backup_;
  // When a replica was first seen to receive a snapshot, by its applied index.
  std::map<std::tuple<ReplicaId, GroupId, Index>, MonotonicTime> receiving_;
};

}  // namespace lignum::jepsen
