#include "jepsen/sim/run_plan.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "jepsen/sim/env/sim_env.h"
#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/kafka/kafka_plan.h"
#include "jepsen/sim/nemesis/buggify_plan.h"
#include "jepsen/sim/nemesis/sim_nemesis.h"
#include "jepsen/sim/workload/deletion_workload.h"
#include "jepsen/sim/workload/workload.h"
#include "net/peer/snapshot_messages.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/options.h"
#include "server/group/host/group_files.h"
#include "server/replica/repair/log_repairer.h"
#include "server/state/shard/producer_table.h"
#include "storage/columns/column_cache.h"
#include "storage/columns/search/filter_keys.h"
#include "storage/format/compression.h"
#include "storage/format/feature_level.h"
#include "storage/format/frame_codec.h"
#include "storage/io/data_layout.h"
#include "storage/log/manifest.h"
#include "storage/log/segment_preallocator.h"
#include "storage/node/hard_state_file.h"
#include "storage/node/snapshot_file_transfer.h"

namespace lignum::jepsen {

namespace {

// The corpus and the mutants rely on the runs of the lower seeds. `./dev soak` begins here.
constexpr std::uint64_t kFirstSoakSeed = 10'000'000'000'000;
constexpr std::uint32_t kSmallBurstMax = 8;
constexpr std::size_t kSmallestSegmentBytes = std::size_t{68} << 10;

// Returns a mean time between injections or, in half of all cases, never.
Duration draw_mean(Random& random, Duration least, Duration most) {
  const Duration mean = draw_between(random, least, most);
  return random.chance(1, 2) ? mean : Duration::zero();
}

std::uint32_t draw_rate(Random& random, std::uint32_t most) {
  const auto rate = static_cast<std::uint32_t>(random.below(most) + 1);
  return random.chance(1, 2) ? rate : 0;
}

NodePlan draw_node(Random& random) {
  NodePlan plan;
  // Usually one, because an idle group costs as much to simulate as a busy one.
  plan.data_groups = pick(random, std::array<std::uint32_t, 4>{1, 1, 2, 3});
  plan.segments.segment_bytes_min =
      random.chance(1, 2) ? kSmallestSegmentBytes : storage::kSegmentBytesMin;
  plan.segments.segment_bytes_max =
      plan.segments.segment_bytes_min * pick(random, std::array<std::size_t, 3>{1, 1, 4});
  plan.segments.early_flush_bytes =
      pick(random, std::array<std::size_t, 3>{1, 4096, storage::kEarlyFlushBytes});
  plan.pace.least = draw_between(random, Duration(1), Duration(200));
  plan.pace.most = plan.pace.least + draw_between(random, Duration(1), 5 * kMillisecond);
  plan.pace.stall_rate = draw_rate(random, 20'000);
  plan.pace.flush_threads = static_cast<std::uint32_t>(1 + random.below(8));
  plan.pace.refuse_rate = draw_rate(random, 50'000);
  plan.snapshot_chunk_bytes =
      pick(random, std::array<std::size_t, 3>{1, 10'000, net::kSnapshotChunkBytes});
  // More than the long polls of a tail, which would otherwise block appends.
  plan.outstanding_max = pick(random, std::array<std::size_t, 3>{24, 64, 4096});
  // Not drawn separately, so that seeds keep their other choices.
  if (plan.outstanding_max == 64) plan.memory_bytes = std::size_t{1} << 20;
  return plan;
}

void draw_raft(Random& random, NodePlan& plan) {
  raft::Options& raft = plan.raft;
  plan.tick = draw_between(random, 20, 200) * kMillisecond;
  raft.election_ticks = static_cast<raft::Ticks>(4 + random.below(10));
  // With one entry per message and many messages in flight, reordering would cause endless
  // retransmission.
  raft.append_bytes_max =
      pick(random, std::array<std::size_t, 4>{1, 1000, 10'000, std::size_t{1} << 20});
  raft.inflight_messages_max = raft.append_bytes_max == 1
                                   ? pick(random, std::array<std::size_t, 2>{1, 4})
                                   : pick(random, std::array<std::size_t, 4>{1, 2, 8, 64});
}

// Limits low enough to be reached, and optional features.
void draw_limits(std::uint64_t seed, raft::Options& raft) {
  Random limits(seed, "limits");
  raft.reads_max = pick(limits, std::array<std::size_t, 4>{1, 4, 4096, 4096});
  raft.uncommitted_bytes_max =
      pick(limits, std::array<std::size_t, 4>{1, 20'000, raft.uncommitted_bytes_max,
                                              raft.uncommitted_bytes_max});
  raft.inflight_bytes_max = pick(
      limits, std::array<std::size_t, 3>{2000, raft.inflight_bytes_max, raft.inflight_bytes_max});
  raft.promotion_lag_max = pick(limits, std::array<std::uint64_t, 3>{1, 50, 1000});
  raft.pre_vote = !limits.chance(1, 8);
  raft.check_quorum = !limits.chance(1, 8);
}

WorkloadPlan draw_workload(Random& random) {
  WorkloadPlan plan;
  plan.users = static_cast<std::uint32_t>(1 + random.below(4));
  plan.streams = static_cast<std::uint32_t>(1 + random.below(2));
  plan.shards = static_cast<std::uint32_t>(1 + random.below(3));
  // Busy or almost idle: bugs that occur between operations need a low rate.
  plan.pause_max = draw_between(random, 10, 30) * kMillisecond;
  plan.pause_max *= std::int64_t{1} << random.below(6);
  plan.in_flight_max = pick(random, std::array<std::uint32_t, 3>{1, 8, 64});
  plan.burst_max = static_cast<std::uint32_t>(1 + random.below(kSmallBurstMax));
  plan.value_bytes_max = pick(random, std::array<std::size_t, 4>{12, 100, 500, 3000});
  plan.mix.conditional = random.chance(1, 2) ? 5 : 0;
  plan.mix.read = static_cast<std::uint32_t>(5 + random.below(20));
  plan.mix.trim = random.chance(1, 3) ? static_cast<std::uint32_t>(1 + random.below(5)) : 0;
  plan.tails = static_cast<std::uint32_t>(random.below(2));
  plan.kill_rate = draw_rate(random, 5'000);
  // One, a few or many records per batch.
  plan.producer.batch_bytes = pick(random, std::array<std::size_t, 4>{1, 1, 2000, 256 << 10});
  plan.producer.linger = random.chance(1, 4) ? 5 * kMillisecond : Duration::zero();
  // Large, infrequent bursts, because the cost of a run depends mostly on its simulated time.
  if (random.chance(2, 3)) {
    plan.in_flight_max = 512;
    plan.burst_max = std::uint32_t{32} << random.below(4);
    plan.pause_max = std::max(plan.pause_max, 200 * kMillisecond);
  }
  plan.producer.append_deadline = draw_between(random, 2, 30) * kSecond;
  plan.producer.attempt_timeout = draw_between(random, 500, 5'000) * kMillisecond;
  return plan;
}

void draw_producers(std::uint64_t seed, WorkloadPlan& plan) {
  Random codec(seed, "codec");
  plan.producer.codec =
      pick(codec, std::array<Codec, 8>{Codec::kNone, Codec::kNone, Codec::kNone, Codec::kNone,
                                       Codec::kGzip, Codec::kSnappy, Codec::kLz4, Codec::kZstd});
  // Short enough to expire while a request is in flight.
  Random deadlines(seed, "deadlines");
  if (deadlines.chance(1, 4)) {
    plan.producer.append_deadline = draw_between(deadlines, 500, 3'000) * kMillisecond;
    plan.producer.attempt_timeout = draw_between(deadlines, 200, 1'000) * kMillisecond;
  }
  // A segment must hold several large bursts.
  if (plan.burst_max > kSmallBurstMax) {
    plan.value_bytes_max = std::min<std::size_t>(plan.value_bytes_max, 200);
  }
}

FaultPlan draw_faults(Random& random) {
  FaultPlan plan;
  plan.power_cut = draw_mean(random, 3 * kSecond, 30 * kSecond);
  plan.power_cut_in_call = draw_mean(random, 3 * kSecond, 30 * kSecond);
  plan.kill = draw_mean(random, 3 * kSecond, 30 * kSecond);
  plan.stop = draw_mean(random, 10 * kSecond, 60 * kSecond);
  plan.pause = draw_mean(random, 5 * kSecond, 30 * kSecond);
  plan.depose = draw_mean(random, 3 * kSecond, 15 * kSecond);
  plan.members = draw_mean(random, 1 * kSecond, 10 * kSecond);
  plan.transfer = draw_mean(random, 2 * kSecond, 15 * kSecond);
  plan.slow_disk = draw_mean(random, 5 * kSecond, 30 * kSecond);
  plan.disk_error = draw_mean(random, 10 * kSecond, 60 * kSecond);
  plan.disk_full = draw_mean(random, 10 * kSecond, 60 * kSecond);
  plan.clock_jump = draw_mean(random, 2 * kSecond, 20 * kSecond);
  plan.clock_drift = draw_mean(random, 5 * kSecond, 30 * kSecond);
  plan.partition = draw_mean(random, 3 * kSecond, 20 * kSecond);
  plan.clog = draw_mean(random, 1 * kSecond, 10 * kSecond);
  plan.duration_max = draw_between(random, 100 * kMillisecond, 10 * kSecond);
  plan.lose_state_rate = draw_rate(random, 300'000);
  plan.crash_in_recovery_rate = draw_rate(random, 300'000);
  return plan;
}

// Flushes as slow as elections, and frequent leader changes, so that votes, truncations and the
// next leader's entries overlap with writes in progress.
void draw_disruptions(Random& random, RunPlan& plan) {
  NodePlan& node = plan.node;
  node.tick = draw_between(random, 20, 60) * kMillisecond;
  node.raft.election_ticks = static_cast<raft::Ticks>(4 + random.below(4));
  const Duration election = node.tick * node.raft.election_ticks;
  // Slow the disks only during the fault phase; otherwise setup might never complete.
  plan.faults.pace.most += draw_between(random, election / 8, election);
  plan.faults.pace.stall_rate = static_cast<std::uint32_t>(random.below(200'000));
  plan.faults.pace.stall = 3 * election;
  plan.faults.transfer = draw_between(random, 500, 3'000) * kMillisecond;
  plan.faults.depose = draw_between(random, 1, 6) * kSecond;
  plan.faults.duration_max = draw_between(random, 500, 3'000) * kMillisecond;
}

// Corruption at rest, within or beyond the fault tolerance.
void draw_corruption(std::uint64_t seed, RunPlan& plan) {
  Random corruption(seed, "damage");
  if (plan.nodes >= 3 && corruption.chance(1, 3)) {
    plan.faults.corruption = draw_between(corruption, 500 * kMillisecond, 8 * kSecond);
    plan.node.scrub = {.chunk_bytes = std::size_t{1} << 20,
                       .chunk_interval = 200 * kMillisecond,
                       .pass_interval = 2 * kSecond};
  }
  Random beyond(seed, "beyond");
  // A single node has no peer to repair from, so all corruption is beyond its fault tolerance.
  Random alone(seed, "one copy");
  const bool exceeds_tolerance = beyond.chance(1, 8) || (plan.nodes == 1 && alone.chance(3, 7));
  if (plan.faults.corruption == Duration::zero() && exceeds_tolerance) {
    plan.faults.beyond = true;
    plan.faults.corruption = draw_between(beyond, 200 * kMillisecond, 5 * kSecond);
    plan.node.scrub = {.chunk_bytes = std::size_t{1} << 20,
                       .chunk_interval = 200 * kMillisecond,
                       .pass_interval = 2 * kSecond};
  }
}

// Files corrupted one copy at a time, and failing disk calls.
void draw_faulty_disks(std::uint64_t seed, FaultPlan& faults) {
  Random files(seed, "files");
  if (files.chance(1, 3)) {
    faults.files = draw_between(files, 300 * kMillisecond, 5 * kSecond);
  }
  Random recoveries(seed, "recoveries");
  faults.error_in_recovery_rate = draw_rate(recoveries, 500'000);
  // A disk that is about to die.
  if (recoveries.chance(1, 4)) {
    constexpr std::array<std::string_view, 8> kParts = {"",
                                                        "",
                                                        storage::kSnapshotFilesDirectoryName,
                                                        storage::kSnapshotFilesDirectoryName,
                                                        storage::kSnapshotFilePartName,
                                                        storage::kHardStateFileName,
                                                        storage::kManifestName,
                                                        ".seg"};
    faults.disk_error = draw_between(recoveries, 200 * kMillisecond, 2 * kSecond);
    faults.error_in_recovery_rate = 500'000;
    faults.disk_error_part = pick(recoveries, kParts);
  }
}

// Rare, because it masks bugs that need other nodes to keep running.
void draw_blackout(std::uint64_t seed, FaultPlan& faults) {
  Random blackout(seed, "blackouts");
  if (blackout.chance(1, 15)) faults.blackout = draw_between(blackout, 2, 8) * kSecond;
}

void draw_resource_faults(std::uint64_t seed, FaultPlan& faults) {
  Random files(seed, "descriptors");
  if (files.chance(1, 4)) faults.fd_exhaustion = draw_between(files, 2, 20) * kSecond;
}

// Temporarily skewed wall clocks, and a retention time of a few seconds. The age of records is
// known only without other clock faults.
void draw_clock_skew(std::uint64_t seed, RunPlan& plan) {
  Random clock_skew(seed, "astray");
  if (plan.faults.clock_jump > Duration::zero() || plan.faults.clock_drift > Duration::zero() ||
      clock_skew.chance(1, 2))
    return;
  const Duration proof = draw_between(clock_skew, 2, 6) * kSecond;
  plan.node.clock_stability_period = proof;
  plan.workload.retention_time = draw_between(clock_skew, 4, 12) * kSecond;
  plan.clock_skew.every = draw_between(clock_skew, 500, 5'000) * kMillisecond;
  plan.clock_skew.duration_max = proof * 9 / 10;
  // Where the voters change, those with wrong clocks may become the majority.
  if (plan.faults.changes_members()) return;
  if (clock_skew.chance(2, 3)) plan.clock_skew.always = (plan.nodes - 1) / 2;
  if (clock_skew.chance(1, 3) || plan.faults.corruption > Duration::zero()) return;
  plan.clock_skew.down_at = proof + draw_between(clock_skew, 2, 5) * kSecond;
  plan.clock_skew.down_for = draw_between(clock_skew, 2, 12) * kSecond;
}

// Nodes join, and the cluster places its own replicas.
void draw_placement(std::uint64_t seed, RunPlan& plan) {
  Random placement(seed, "growth");
  if (!placement.chance(1, 4)) return;
  plan.nodes = static_cast<std::uint32_t>(4 + placement.below(3));
  plan.node.members = pick(placement, std::array<std::uint32_t, 3>{1, 3, 3});
  plan.node.replace_after = draw_between(placement, 2, 6) * kSecond;
  // Unresponsive nodes are detected only if leaders check for them, as they do in production.
  plan.node.raft.pre_vote = true;
  plan.node.raft.check_quorum = true;
  // All groups of a node request the cluster metadata at the same time. With capacity for only one
  // request, the same groups would always be refused.
  constexpr std::size_t kReadsMin = 64;
  plan.node.raft.reads_max = std::max(plan.node.raft.reads_max, kReadsMin);
  FaultPlan& faults = plan.faults;
  faults.placement = draw_between(placement, 500, 5'000) * kMillisecond;
  faults.members = faults.wipe = faults.quorum = faults.corruption = Duration::zero();
  faults.beyond = false;
  plan.held_down = 0;
  // Those with wrong clocks may become the majority.
  plan.clock_skew.always = 0;
  plan.clock_skew.down_at = Duration::zero();
  // It goes to groups that were added.
  plan.workload.recreates = true;
  plan.fault_duration = std::max(plan.fault_duration, 20 * kSecond);
}

LinkConditions draw_link_conditions(Random& random) {
  LinkConditions link_conditions;
  link_conditions.delay_min = draw_between(random, Duration(10), 2 * kMillisecond);
  link_conditions.delay_max =
      link_conditions.delay_min + draw_between(random, Duration(1), 20 * kMillisecond);
  link_conditions.tail_rate = draw_rate(random, 20'000);
  link_conditions.tail = draw_between(random, 10, 500) * kMillisecond;
  link_conditions.loss_rate = draw_rate(random, 50'000);
  link_conditions.duplicate_rate = draw_rate(random, 50'000);
  link_conditions.reorder_rate = draw_rate(random, random.chance(1, 4) ? 300'000 : 50'000);
  link_conditions.replay_rate = draw_rate(random, 10'000);
  link_conditions.corrupt_rate = draw_rate(random, 2'000);
  link_conditions.reset_rate = draw_rate(random, 3'000);
  return link_conditions;
}

// A group that failed to open is retried after a delay in ticks, and ticks may be long.
Duration longest_recovery(const NodePlan& node) {
  return 60 * kSecond + server::LogRepairer::kReopenTicksMax * node.tick;
}

void draw_transfer_pace(std::uint64_t seed, NodePlan& node) {
  Random pace(seed, "pace");
  if (!pace.chance(1, 3)) return;
  // Slow enough to matter, but fast enough to transfer all logs within the recovery time.
  node.snapshot_bytes_per_second = (2 + pace.below(14)) << 20;
}

void draw_idle_work(std::uint64_t seed, NodePlan& node) {
  if (Random(seed, "idle threads").chance(1, 2)) node.idle_threads = 4;
  server::SegmentStoreOptions& segments = node.segments;
  segments.audit_totals = true;
  Random idle(seed, "idle work");
  if (idle.chance(3, 4)) segments.search_keys = columns::key_extractor();
  segments.in_memory_index_bytes = pick(idle, std::array<std::size_t, 3>{1, 4096, 32'768});
  if (idle.chance(2, 3)) segments.compress = true;
  // Little memory makes small blocks, and indexes that lack batches.
  if (idle.chance(1, 2))
    segments.search_index_memory_bytes = std::size_t{64 << 10} << idle.below(4);
  if (idle.chance(1, 2)) segments.seal_after = draw_between(idle, kSecond, 5 * kSecond);
  // All nodes of the run share it, which they may because it identifies files by their content.
  if (idle.chance(2, 3)) {
    segments.column_cache =
        std::make_shared<columns::ColumnCache>(std::size_t{4 << 10} << idle.below(10));
  }
}

void draw_erasing(std::uint64_t seed, RunPlan& plan) {
  Random erasing(seed, "erasing");
  plan.workload.erases = erasing.chance(1, 4);
  if (plan.workload.erases && erasing.chance(1, 2)) {
    plan.node.purge_interval = draw_between(erasing, kSecond, 10 * kSecond);
  }
}

// Backups, moves, and how long the cluster may take to recover.
void draw_operator(std::uint64_t seed, RunPlan& plan) {
  plan.recovery_time_max = longest_recovery(plan.node);
  plan.backups = !plan.faults.beyond && Random(seed, "makes backups").chance(1, 4);
  Random moves(seed, "makes moves");
  if (!plan.faults.beyond && moves.chance(1, 3)) {
    plan.moves = draw_between(moves, 50, 800) * kMillisecond;
    plan.node.data_groups = std::max(plan.node.data_groups, 2U);
  }
  // A recovered group compares its sections with the cluster metadata before it accepts appends.
  if (plan.faults.quorum > Duration::zero()) plan.recovery_time_max += 15 * kSecond;
}

void draw_added_shards(std::uint64_t seed, RunPlan& plan) {
  if (plan.faults.beyond || !Random(seed, "adds shards").chance(1, 4)) return;
  plan.workload.grows = true;
  plan.node.data_groups = std::max(plan.node.data_groups, 2U);
  // The long polls of a second tail, with up to ten shards, must not block appends.
  plan.node.outstanding_max = 4096;
}

// Several heartbeats fit into an election timeout.
void draw_heartbeat(Random& random, raft::Options& options) {
  if (options.election_ticks >= 9) {
    options.heartbeat_ticks = static_cast<raft::Ticks>(1 + random.below(3));
  } else if (options.election_ticks >= 5) {
    options.heartbeat_ticks = static_cast<raft::Ticks>(1 + random.below(2));
  }
}

void draw_node_losses(std::uint64_t seed, RunPlan& plan) {
  Random wipes(seed, "wipes");
  if (plan.nodes >= 3 && plan.faults.corruption == Duration::zero() && wipes.chance(1, 3)) {
    plan.faults.wipe = draw_between(wipes, 1 * kSecond, 10 * kSecond);
    // Lost nodes and held-down nodes together would exceed a group's fault tolerance.
    plan.held_down = 0;
  }
  Random quorum(seed, "quorum");
  if (plan.nodes % 2 == 0 && plan.faults.corruption == Duration::zero() &&
      !plan.faults.changes_members() && quorum.chance(1, 2)) {
    plan.faults.quorum = draw_between(quorum, 4 * kSecond, 20 * kSecond);
    plan.held_down = 0;
  }
}

// Leaves the limits that make a node busy, and slow disks and links.
void remove_faults(RunPlan& plan) {
  plan.node.members = plan.nodes;
  plan.faults = {.pace = plan.node.pace};
  plan.link_conditions = {.delay_min = plan.link_conditions.delay_min,
                          .delay_max = plan.link_conditions.delay_max};
  plan.buggify_points = {};
  plan.clock_skew = {};
  plan.moves = Duration::zero();
  plan.held_down = 0;
  plan.fault_duration = 10 * kSecond;
}

// Comes last, because it depends on the faults or removes them.
void draw_kafka(std::uint64_t seed, RunPlan& plan) {
  std::optional<KafkaPlan>& clients = plan.workload.kafka = draw_kafka_plan(seed);
  if (!clients) return;
  if (clients->fault_free) remove_faults(plan);
  clients->may_not_recover = plan.faults.beyond;
  plan.node.serves_kafka = true;
  plan.node.consumer_session_timeout = clients->session_timeout;
  clients->evicts_producers =
      plan.node.producer_sessions_max < server::ProducerTable::kSessionsMax ||
      plan.faults.quorum > Duration::zero();
}

void draw_group_growth(std::uint64_t seed, RunPlan& plan) {
  // Only runs with moves have a balancer. The bounds of the space checker assume the first groups.
  const bool can_grow = plan.faults.placement > Duration::zero() && plan.moves > Duration::zero() &&
                        plan.node.disk_limit == 0;
  if (can_grow && Random(seed, "grows groups").chance(1, 2))
    plan.node.replicas_wanted = plan.node.data_groups + 1;
}

void draw_compaction(std::uint64_t seed, RunPlan& plan) {
  // Its model of the stream assumes that no acknowledged record is lost.
  plan.workload.compacts = !plan.faults.beyond && plan.faults.quorum == Duration::zero() &&
                           Random(seed, "compacts").chance(1, plan.backups ? 2 : 4);
}

void draw_feature_level(std::uint64_t seed, RunPlan& plan) {
  plan.upgrades =
      plan.faults.placement > Duration::zero() && Random(seed, "makes upgrades").chance(2, 3);
  // This build would refuse to back up a cluster of the next release.
  if ((plan.upgrades && plan.backups) ||
      Random(seed, "feature level").chance(1, plan.upgrades ? 2 : 6)) {
    plan.node.feature_level = kFirstFeatureLevel;
  }
}

// The other seeds keep their behavior, because many are known to expose a bug.
void draw_waiting_deletions(std::uint64_t seed, RunPlan& plan) {
  constexpr std::uint64_t kFirstSeed = 10'000'000'900'000;
  // The model assumes that no committed entry is lost, and that deletions wait from the start.
  if ((seed < kFirstSeed && (seed < 96 || seed > 100)) || plan.faults.beyond ||
      plan.faults.quorum != Duration::zero() || plan.node.feature_level < kUndoLevel) {
    return;
  }
  const std::uint64_t draw = Random(seed, "waiting deletions").below(seed < kFirstSeed ? 3 : 6);
  if (draw < 2) plan.workload.waiting_deletions = DeletionWorkload::Kind::kUndone;
  if (draw == 2) plan.workload.waiting_deletions = DeletionWorkload::Kind::kExpired;
}

void draw_tier(std::uint64_t seed, bool forced, RunPlan& plan) {
  Random random(seed, "has tier");
  plan.tier = (random.chance(1, 5) && seed >= kFirstSoakSeed) || forced;
  // The checks of the tier assume that no committed entry is lost.
  if (!plan.tier || plan.faults.beyond) return;
  plan.backups = true;
  // With upgrades, the tier begins when the cluster is finalized, after backups of format 1.
  plan.node.feature_level = plan.upgrades ? kFirstFeatureLevel : kMaxFeatureLevel;
  // The other readers mostly stay near the ends of the shards.
  plan.workload.resuming_readers = 1;
  if (random.chance(1, 3)) plan.workload.erases = true;
  // Frequent trims would delete most records before they are offloaded.
  if (random.chance(1, 2)) plan.workload.mix.trim = 0;
  if (!random.chance(1, 3)) return;
  // Only the store fails in these runs. In the others, few backups finish while the clients are at
  // work, and a faulty disk excuses a gap.
  remove_faults(plan);
  plan.fault_duration = 20 * kSecond;
  // Nothing else slows the clients down, and every backup is restored.
  plan.workload.burst_max = std::min(plan.workload.burst_max, 4U);
  plan.workload.pause_max = std::max(plan.workload.pause_max, 200 * kMillisecond);
  plan.upgrades = plan.workload.unreadable = false;
  plan.node.feature_level = kMaxFeatureLevel;
}

void draw_fitness(std::uint64_t seed, RunPlan& plan) {
  // CI runs these seeds. The other low ones must keep their runs for the corpus and the mutants.
  plan.node.gossips = seed >= kFirstSoakSeed || (seed >= 73 && seed <= 94);
  if (!plan.node.gossips) return;
  Random random(seed, "fitness");
  plan.steady_faults = random.chance(1, 4);
  // Without faults, a Kafka producer may assume that leaders do not change.
  if (plan.workload.kafka && plan.workload.kafka->fault_free) return;
  plan.faults.verdicts = draw_mean(random, 200 * kMillisecond, 3 * kSecond);
}

// Every group of every node confirms the cluster metadata periodically, and these reads can arrive
// together each time. A limit without room for all of them would refuse the same ones forever. A
// real leader has room for 4,096, and each node uses at most 64. Bursts of clients still reach this
// limit.
void allow_periodic_reads(std::uint64_t seed, RunPlan& plan) {
  if (seed < kFirstSoakSeed) return;
  std::size_t& reads_max = plan.node.raft.reads_max;
  reads_max =
      std::max<std::size_t>(reads_max, std::size_t{plan.nodes} * (plan.node.data_groups + 1));
}

}  // namespace

RunPlan draw_plan(std::uint64_t seed, bool tier) {
  Random random(seed, "plan");
  RunPlan plan{.seed = seed,
               .rolls_back = Random(seed, "rolls back").chance(1, 8),
               .bootstraps = Random(seed, "bootstraps").chance(1, 4),
               .lifecycle = Random(seed, "has lifecycle").chance(1, 4)};
  // Mostly three.
  plan.nodes = pick(random, std::array<std::uint32_t, 9>{1, 2, 3, 3, 3, 4, 5, 6, 7});
  plan.node = draw_node(random);
  plan.node.members = plan.nodes;
  draw_raft(random, plan.node);
  draw_limits(seed, plan.node.raft);
  Random priorities(seed, "priorities");
  if (priorities.chance(1, 4))
    plan.node.priority_step = 1 + static_cast<raft::Ticks>(priorities.below(3));
  plan.workload = draw_workload(random);
  plan.faults = draw_faults(random);
  plan.faults.pace = plan.node.pace;
  plan.link_conditions = draw_link_conditions(random);
  // Small segments and many trims, so that a partitioned follower needs entries that were already
  // deleted.
  if (plan.nodes > 1 && random.chance(2, 3)) {
    plan.workload.mix.trim = static_cast<std::uint32_t>(1 + random.below(8));
    plan.node.segments.segment_bytes_min = kSmallestSegmentBytes;
    plan.node.segments.segment_bytes_max = kSmallestSegmentBytes;
    plan.workload.value_bytes_max = 3000;
    plan.faults.duration_max = draw_between(random, 5, 25) * kSecond;
  }
  Random disruptions(seed, "unrest");
  if (plan.nodes >= 3 && disruptions.chance(1, 6)) draw_disruptions(disruptions, plan);
  draw_producers(seed, plan.workload);
  Random resuming_readers(seed, "wanderers");
  plan.workload.resuming_readers = resuming_readers.chance(1, 2) ? 1 : 0;
  // Fewer than the number of users, so that each producer is evicted repeatedly.
  Random sessions(seed, "sessions");
  if (sessions.chance(1, 4)) plan.node.producer_sessions_max = 1 + sessions.below(3);
  plan.buggify_points = draw_buggify_rates(random, seed);
  draw_transfer_pace(seed, plan.node);
  draw_idle_work(seed, plan.node);
  draw_erasing(seed, plan);
  draw_corruption(seed, plan);
  draw_faulty_disks(seed, plan.faults);
  draw_blackout(seed, plan.faults);
  draw_resource_faults(seed, plan.faults);
  plan.workload.unreadable =
      plan.faults.corruption > Duration::zero() || plan.faults.disk_error > Duration::zero() ||
      plan.faults.fd_exhaustion > Duration::zero() || plan.faults.error_in_recovery_rate > 0;
  if (plan.nodes < 3) plan.faults.members = Duration::zero();
  // A group that is left with few members may need every one of them.
  if (random.chance(1, 3) && plan.faults.members == Duration::zero())
    plan.held_down = (plan.nodes - 1) / 2;
  draw_node_losses(seed, plan);
  // A node that lost its state needs a peer with at least as much of the log, and there may be none
  // while nodes are held down.
  plan.faults.snapshot_files = plan.held_down == 0;
  plan.fault_duration = draw_between(random, 10, 40) * kSecond;
  draw_clock_skew(seed, plan);
  draw_heartbeat(random, plan.node.raft);
  draw_placement(seed, plan);
  draw_operator(seed, plan);
  draw_compaction(seed, plan);
  draw_added_shards(seed, plan);
  draw_kafka(seed, plan);
  draw_feature_level(seed, plan);
  draw_tier(seed, tier, plan);
  draw_waiting_deletions(seed, plan);
  draw_fitness(seed, plan);
  draw_group_growth(seed, plan);
  allow_periodic_reads(seed, plan);
  return plan;
}

std::string RunPlan::describe() const {
  return fmt::format(
      "seed {}: {} node{}, ticks of {} ms, window {} x {} bytes, {}+1 groups, segments {}..{} KiB, "
      "{} users, {} streams x {} shards, {} producers remembered, "
      "pauses up to {} ms, bursts of {}, {} in flight, batches of {} bytes, values of {} bytes, {} "
      "s of faults, feature level {}{}{}{}",
      seed, nodes, nodes == 1 ? "" : "s", node.tick / kMillisecond, node.raft.inflight_messages_max,
      node.raft.append_bytes_max, node.data_groups, node.segments.segment_bytes_min >> 10,
      node.segments.segment_bytes_max >> 10, workload.users, workload.streams, workload.shards,
      node.producer_sessions_max, workload.pause_max / kMillisecond, workload.burst_max,
      workload.in_flight_max, workload.producer.batch_bytes, workload.value_bytes_max,
      fault_duration / kSecond, node.feature_level.value(), workload.kafka ? ", Kafka clients" : "",
      tier ? ", tier" : "", node.gossips ? ", gossip" : "");
}

}  // namespace lignum::jepsen
