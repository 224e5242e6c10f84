#include "jepsen/sim/nemesis/lifecycle_scenario.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "jepsen/sim/checker/replica_log.h"
#include "jepsen/sim/checker/space_checker.h"
#include "jepsen/sim/env/sim_client.h"
#include "jepsen/sim/env/sim_disk.h"
#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/nemesis/log_corruption.h"
#include "jepsen/sim/workload/tier_workload.h"
#include "jepsen/sim/workload/upgrade_workload.h"
#include "net/client/client.h"
#include "net/proto/client.pb.h"
#include "net/routing/shard_moves.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/group/data/compaction/compactor.h"
#include "server/group/host/group_files.h"
#include "server/replica/replica.h"
#include "storage/columns/column_cache.h"
#include "storage/format/feature_level.h"
#include "storage/format/record_batch_reader.h"
#include "storage/format/record_erasure.h"

namespace lignum::jepsen {

namespace {

constexpr HostNumber kLifecycleNodes = 3;
constexpr std::size_t kLifecycleRecordBytes = 4000;
constexpr std::size_t kLifecycleBatchRecords = 3;
// Each record begins with a marker such as "<<00000042>>".
constexpr std::size_t kMarkerBytes = 12;
constexpr std::size_t kOpenAppendsMax = 32;

// The sizes are those of production, divided by about 500.
NodePlan draw_small_node(Random& random, bool overflows) {
  constexpr std::size_t kSegmentBytes = std::size_t{128} << 10;
  // The reserve, the margins, the work space, the hard state file of 1 MiB, and the metadata group.
  constexpr std::uint64_t kFixedBytes = 17 * kSegmentBytes;
  NodePlan plan{.data_groups = static_cast<std::uint32_t>(1 + random.below(2)),
                .members = kLifecycleNodes};
  plan.segments = {.segment_bytes_min = kSegmentBytes,
                   .segment_bytes_max = kSegmentBytes,
                   .tail_cache_bytes = kSegmentBytes,
                   .column_cache = std::make_shared<columns::ColumnCache>(8 << 20),
                   .compress = true,
                   .free_bytes_min = 2 * kSegmentBytes};
  const std::uint64_t sealed_segments = 8 + (overflows ? 0 : random.below(6));
  plan.disk_limit = (std::uint64_t{2} * plan.data_groups + sealed_segments) * kSegmentBytes;
  plan.disk.capacity_bytes = kFixedBytes + plan.disk_limit * (12 + random.below(19)) / 10;
  constexpr std::array<int, 5> kJobMillisMax = {30, 30, 300, 300, 1500};
  // A new node requests no eviction until it has caught up, which slow compression would delay.
  const int job_millis_max = overflows ? 200 : kJobMillisMax.at(random.below(kJobMillisMax.size()));
  plan.pace.idle_job = draw_between(random, 1, job_millis_max) * kMillisecond;
  // With slow flushes, a compaction lasts long enough to meet the other jobs.
  plan.pace.most = draw_between(random, 1, 20) * kMillisecond;
  plan.snapshot_chunk_bytes = kSegmentBytes / 8;
  plan.raft.append_bytes_max = kSegmentBytes / 8;
  plan.scrub = {.chunk_interval = 50 * kMillisecond, .pass_interval = 10 * kSecond};
  plan.replace_after = 3 * kSecond;
  if (random.chance(1, 2)) plan.purge_interval = draw_between(random, 3, 10) * kSecond;
  return plan;
}

NodePlan with_options(NodePlan plan, Random random, LifecycleScenario::Options options) {
  plan.gossips = options.gossips;
  if (!options.tier && random.chance(1, 3)) plan.feature_level = kFirstFeatureLevel;
  if (random.chance(2, 3)) plan.idle_threads = plan.data_groups;
  return plan;
}

// Returns all batches of a restored section. A backup that has warned may keep erased records, but
// the restored replica must then hide them (invariant E1).
Result<std::vector<Entry>> restored_batches(SimDisk& disk,
                                            const server::SegmentStoreOptions& limits,
                                            const ShardExtent& section) {
  TRY_ASSIGN(restored, read_restored_shard(disk, limits, section.group, section.shard));
  if (!restored) return {};
  std::vector<Entry> batches = section.offloaded;
  batches.insert(batches.end(), restored->batches.begin(), restored->batches.end());
  if (!section.holds_erased) return batches;
  for (Entry& batch : batches) TRY(erase_records(batch, restored->erased));
  return batches;
}

}  // namespace

LifecycleScenario::LifecycleScenario(World& world, Options options)
    : world_(world),
      random_(world.stream("lifecycle")),
      // The nodes, a reader for each of them, and the client.
      network_(world, 2 * kLifecycleNodes + 1),
      plan_(with_options(draw_small_node(random_, overflows_), world.stream("lifecycle level"),
                         options)),
      tier_(options.tier ? std::make_unique<TierWorkload>(world, nodes_, kLifecycleRecordBytes)
                         : nullptr),
      client_(
          make_client(2 * kLifecycleNodes, {node_address(0), node_address(1), node_address(2)})),
      features_(random_.chance(1, 2) ? UINT64_MAX : random_.next()) {
  draw_streams();
  if (options.tier) draw_tiered_streams();
}

std::vector<SimNode*> LifecycleScenario::make_nodes() {
  std::vector<SimNode*> nodes;
  for (HostNumber number = 0; number < kLifecycleNodes; ++number) {
    owned_nodes_.push_back(std::make_unique<SimNode>(world_, network_, number, plan_, *this));
    nodes.push_back(owned_nodes_.back().get());
  }
  return nodes;
}

std::unique_ptr<SimClient> LifecycleScenario::make_client(HostNumber host,
                                                          std::vector<std::string> endpoints) {
  return std::make_unique<SimClient>(
      world_, network_,
      SimClientOptions{.host = host,
                       .endpoints = std::move(endpoints),
                       .name = "lifecycle",
                       .seed = random_.next(),
                       .producer = {.batch_bytes = kLifecycleBatchRecords * kLifecycleRecordBytes},
                       .on_acknowledged = [] {}});
}

void LifecycleScenario::draw_streams() {
  constexpr std::array<std::size_t, 5> kRatios = {1, 2, 3, 10, 20};
  constexpr std::size_t kTableRandomBytes = kLifecycleRecordBytes * 6 / 10;
  // The number of records determines the CPU time of a run, so one that must overflow uses those
  // that compress least.
  const std::uint64_t records_max = overflows_ ? 640 : 1000;
  const std::size_t ratio = kRatios.at(random_.below(overflows_ ? 2 : kRatios.size()));
  const std::uint64_t room =
      plan_.disk_limit - 2 * plan_.segments.segment_bytes_max * plan_.data_groups;
  const std::size_t random_bytes = (kLifecycleRecordBytes - kMarkerBytes) / ratio;
  const auto records_in = [&](std::uint64_t percent) {
    return std::min(room * percent / 100 / (random_bytes + 300), records_max);
  };
  // Half of the other runs write too little to reach the limit, so that any eviction is a
  // violation.
  const std::uint64_t logs_percent = !overflows_ && random_.chance(1, 2) ? 25 : 250;
  const std::uint64_t keys =
      1 + room * (overflows_ || random_.chance(1, 2) ? 45 : 3) / 100 / kTableRandomBytes;
  streams_ = {
      {.name = "logs",
       .random_bytes = random_bytes,
       .policy = {.evict_after_ms = overflows_ || random_.chance(1, 2) ? 0 : 15'000},
       .planned = records_in(logs_percent)},
      {.name = "orders", .random_bytes = random_bytes, .planned = records_in(5)},
      {.name = "table", .random_bytes = kTableRandomBytes, .keys = keys, .planned = keys + 20}};
}

void LifecycleScenario::draw_tiered_streams() {
  features_ |= 1U << std::to_underlying(Change::kBackup);
  Random random = world_.stream("tiered streams");
  // With the longest, only the disk limit offloads records.
  constexpr std::array<std::int64_t, 4> kRetentionsMs = {0, 2000, 3'600'000, 3'600'000};
  const auto draw = [&] { return kRetentionsMs.at(random.below(kRetentionsMs.size())); };
  if (random.chance(3, 4)) streams_[0].local_retention_ms = draw();
  if (!streams_[0].local_retention_ms || random.chance(1, 2))
    streams_[1].local_retention_ms = draw();
}

void LifecycleScenario::back_up() {
  acked_before_backup_ = acked_;
  erased_before_backup_ = erased_;
  backups_.make_one();
  if (tier_) next_backup_ = world_.now() + 10 * kSecond;
}

void LifecycleScenario::on_down(SimNode& node) {
  world_.queue.after(draw_between(random_, 100, 3000) * kMillisecond, [&node, life = node.lives()] {
    if (node.lives() == life && node.state() == SimNode::State::kDown) node.start();
  });
}

void LifecycleScenario::on_refused(SimNode& node, const std::string& why) {
  world_.violate(Verdict::kSafety,
                 fmt::format("recovers: node {} does not start: {}", node.number(), why));
}

bool LifecycleScenario::wait_for(const CopyableFunction<std::string()>& missing) {
  // After a leader change, a backup may fail to end its pause of compactions.
  const Duration pause = uses(Change::kBackup) ? server::Compactor::kPauseMax : Duration();
  const MonotonicTime until = world_.now() + 3 * kMinute + pause;
  while (!world_.violation()) {
    std::string what = missing();
    if (what.empty()) break;
    if (world_.now() >= until) {
      for (SimNode* node : nodes_) what += "; " + SpaceChecker::describe(*node);
      world_.violate(Verdict::kLiveness, what);
    }
    wipe_stuck_node();
    if (world_.now() >= next_backup_) back_up();
    world_.run_for(200 * kMillisecond);
  }
  return !world_.violation();
}

// ---------------------------------------------------------------- the workload

void LifecycleScenario::send(net::Call call,
                             CopyableFunction<void(const net::CallResult&)> succeeded) {
  call.deadline = world_.now() + 10 * kSecond;
  call.retry = net::Retry::kIdempotent;
  call.done = [succeeded = std::move(succeeded)](const net::CallResult& result) {
    if (!result.error && succeeded) succeeded(result);
  };
  client_->call(std::move(call));
}

bool LifecycleScenario::create(Stream& stream) {
  net::Call call;
  wire::CreateStreamRequest& request = *call.request.mutable_create_stream();
  request.set_name(stream.name);
  request.set_shards(stream.keys > 0 ? 1 : 2);
  request.set_evict_after_ms(stream.policy.evict_after_ms);
  if (stream.local_retention_ms)
    request.mutable_settings()->set_local_retention_ms(*stream.local_retention_ms);
  const auto set = [&request](const char* name, const char* value) {
    wire::ConfigEntry& entry = *request.add_config();
    entry.set_name(name);
    entry.set_value(value);
  };
  if (stream.keys > 0) {
    set("cleanup.policy", "compact");
    set("max.compaction.lag.ms", "6000");
    set("segment.bytes", "4096");
  }
  send(std::move(call), [this, &stream](const net::CallResult& result) {
    stream.id = StreamId(result.response.create_stream().stream().id());
    // A segment stays plain unless compression saves a fifth of it.
    const bool may_stay_plain = streams_.front().random_bytes > kLifecycleRecordBytes / 2;
    constexpr std::size_t kFrameBytes = 300;
    checker_.add_stream(stream.id,
                        {.record_bytes = may_stay_plain ? kLifecycleRecordBytes + kFrameBytes
                                                        : stream.random_bytes + kFrameBytes / 2,
                         .plain_record_bytes = kLifecycleRecordBytes + kFrameBytes,
                         .batch_records_max = kLifecycleBatchRecords,
                         .tiered = stream.local_retention_ms.has_value()});
    checker_.on_policy_requested(stream.id, stream.policy);
  });
  return wait_for(
      [&stream] { return stream.id == StreamId() ? "recovers: a stream cannot be created" : ""; });
}

void LifecycleScenario::append(Stream& stream) {
  const std::string marker = fmt::format("<<{:08}>>", next_record_++);
  std::string text = marker;
  for (std::size_t i = 0; i < stream.random_bytes; ++i) text += static_cast<char>(random_.next());
  text.resize(kLifecycleRecordBytes, 'x');
  Record record;
  record.value = to_bytes(text);
  record.key = to_bytes(std::to_string(stream.keys > 0 ? stream.sent % stream.keys : stream.sent));
  const bool superseded = stream.keys > 0 && stream.sent + stream.keys < stream.planned;
  ++stream.sent;
  const auto queued = client_->append(
      stream.name, record,
      [this, superseded, marker, sent = world_.now()](const Result<AppendAck>& ack) {
        --open_appends_;
        if (!ack || superseded) return;
        const ShardKey shard{.stream = ack->stream, .shard = ack->shard};
        acked_[{shard, ack->offset}] = marker;
        checker_.on_appended(shard, ack->offset, ack->append_time, sent);
      });
  if (queued) ++open_appends_;
}

void LifecycleScenario::load(Duration duration, std::uint64_t until_percent) {
  constexpr Duration kStep = 50 * kMillisecond;
  const MonotonicTime end = world_.now() + duration;
  // The steps are events, so that they continue while a backup runs the simulation.
  for (std::int64_t left = duration / kStep; left > 0; --left) {
    world_.queue.at(end - left * kStep, [this, left, until_percent] {
      load_step(static_cast<std::uint64_t>(left), until_percent);
    });
  }
  if (tier_) {
    while (world_.now() < end && !world_.violation()) {
      world_.run_for(draw_between(random_, kSecond, 3 * kSecond));
      back_up();
    }
  } else if (uses(Change::kBackup)) {
    world_.run_for(draw_between(random_, duration / 4, duration));
    back_up();
  }
  if (world_.now() < end) world_.run_for(end - world_.now());
}

void LifecycleScenario::load_step(std::uint64_t steps_left, std::uint64_t until_percent) {
  for (Stream& stream : streams_) {
    const std::uint64_t left = stream.planned * until_percent / 100 - stream.sent;
    for (std::uint64_t count = (left + random_.below(steps_left)) / steps_left;
         count > 0 && open_appends_ < kOpenAppendsMax; --count)
      append(stream);
  }
  if (changes_documents_) documents_.step();
  // Each kind of change happens about every two seconds.
  if (random_.chance(std::to_underlying(Change::kCount), 40)) change_stream();
}

void LifecycleScenario::change_stream() {
  const auto change = static_cast<Change>(random_.below(std::to_underlying(Change::kCount)));
  if (!uses(change) || change == Change::kBackup || acked_.empty()) return;
  if (change == Change::kCorrupt) return corrupt_log();
  if (change == Change::kPolicy) {
    // The last stream is compacted, and so has no retention. If the first one must overflow, a
    // retention or a minimum age would prevent its eviction.
    Stream& stream = streams_[overflows_ ? 1 : random_.below(streams_.size() - 1)];
    if (random_.chance(1, 3)) delay_metadata();
    return set_policy(stream, draw_policy(stream), /*is_original=*/false);
  }
  const auto& [position, marker] =
      *std::next(acked_.begin(), static_cast<std::ptrdiff_t>(random_.below(acked_.size())));
  const auto& [shard, offset] = position;
  const Stream& stream = *std::ranges::find(streams_, shard.stream, &Stream::id);
  if (stream.keys > 0 && change != Change::kPowerCut) return;
  net::Call call;
  const auto address = [&](auto& request) {
    call.shard = shard;
    request.set_stream(shard.stream.value());
    request.set_shard(shard.shard.value());
  };
  if (change == Change::kErase) {
    wire::EraseRequest& erase = *call.request.mutable_erase();
    address(erase);
    erase.add_offsets(offset.value());
    erase.add_offsets(1);
    erasing_.insert(position);
    return send(std::move(call), [this, position, marker](const net::CallResult& /*result*/) {
      // The section of a trimmed record may be forgotten, and its bytes then wait for the daily
      // purge.
      if (position.second >= checker_.start_of(position.first)) erased_.insert(marker);
    });
  }
  if (change == Change::kTrim) {
    address(*call.request.mutable_trim());
    call.request.mutable_trim()->set_before_offset(offset.value() / 4);
    checker_.on_trim_requested(shard, Offset(offset.value() / 4));
  } else if (change == Change::kMove) {
    auto& move = *call.request.mutable_shards()->mutable_move();
    move.set_stream(stream.name);
    move.set_shard(shard.shard.value());
    move.set_group(static_cast<std::uint32_t>(1 + random_.below(plan_.data_groups)));
  } else if (change == Change::kGrow) {
    call.request.mutable_change_stream()->set_name(stream.name);
    call.request.mutable_change_stream()->set_shards(3);
  } else {
    return cut_power();
  }
  send(std::move(call));
}

SpaceChecker::Policy LifecycleScenario::draw_policy(const Stream& stream) {
  SpaceChecker::Policy policy = stream.policy;
  const bool evictable = policy.evict_after_ms >= 0;
  // With frequent retention, the evictable stream would rarely reach the disk limit.
  const std::uint64_t one_in = evictable ? 8 : 2;
  if (random_.chance(1, one_in)) policy.retention_ms = draw_between(random_, 500, 5000);
  if (random_.chance(1, one_in))
    policy.retention_bytes =
        static_cast<std::int64_t>(1 + random_.below((stream.sent + 1) * kLifecycleRecordBytes));
  constexpr std::array<std::int64_t, 4> kMinimumAgesMs = {-1, 0, 4000, 15'000};
  if (evictable && random_.chance(1, 2))
    policy.evict_after_ms = kMinimumAgesMs.at(random_.below(kMinimumAgesMs.size()));
  return policy;
}

void LifecycleScenario::set_policy(Stream& stream, const SpaceChecker::Policy& policy,
                                   bool is_original) {
  if (std::exchange(stream.reconfiguring, true)) return;
  stream.reconfigured = true;
  net::Call call;
  wire::ChangeStreamRequest& request = *call.request.mutable_change_stream();
  request.set_name(stream.name);
  request.set_now(true);
  request.set_retention_ms(policy.retention_ms);
  request.set_retention_bytes(policy.retention_bytes);
  request.set_evict_after_ms(policy.evict_after_ms);
  call.deadline = world_.now() + 10 * kSecond;
  call.retry = net::Retry::kIdempotent;
  call.done = [this, &stream, is_original](const net::CallResult& result) {
    stream.reconfiguring = false;
    if (result.error) return;
    stream.reconfigured = !is_original;
    checker_.on_policy_acknowledged(stream.id);
    ++world_.faults["stream reconfigured"];
  };
  checker_.on_policy_requested(stream.id, policy);
  client_->call(std::move(call));
}

// Retention would otherwise empty the streams while the scenario waits, and leave nothing to copy
// or to verify.
// A stream that is no longer evictable could rightly keep the disks full.
bool LifecycleScenario::restore_policies() {
  if (uses(Change::kPolicy) && random_.chance(1, 2)) delay_metadata();
  return wait_for([this] {
    std::string what;
    for (Stream& stream : streams_) {
      if (!stream.reconfigured) continue;
      set_policy(stream, stream.policy, /*is_original=*/true);
      what = fmt::format("recovers: the settings of {} cannot be changed", stream.name);
    }
    return what;
  });
}

// One node stops hearing from the metadata leader. It can still lead a data group with the third
// node, but must not trim by the settings that it knows (invariant E9).
void LifecycleScenario::delay_metadata() {
  for (SimNode* node : nodes_) {
    if (!is_responsive(*node)) continue;
    for (const server::Replica* replica : node->host()->replicas()) {
      if (replica->group() != kMetaGroup || !replica->admitting()) continue;
      const auto other = static_cast<HostNumber>(
          (node->number() + 1 + random_.below(kLifecycleNodes - 1)) % kLifecycleNodes);
      network_.link(node->number(), other).clogged_until = world_.now() + 2 * kSecond;
      ++world_.faults["metadata delayed"];
    }
  }
}

void LifecycleScenario::cut_power() {
  const bool all_up =
      std::ranges::all_of(nodes_, [](const SimNode* node) { return is_responsive(*node); });
  if (!all_up || random_.chance(1, 2)) return;
  SimNode& node = *nodes_[random_.below(nodes_.size())];
  node.disk().crash_at(node.disk().operations() + 1 + random_.below(40));
}

void LifecycleScenario::corrupt_log() {
  // The injector counts the copies on all disks, so it requires every node to be a voter.
  if (!random_.chance(1, 3) || !placement_.unfinished().empty()) return;
  SimNode& node = *nodes_[random_.below(nodes_.size())];
  const std::string_view kind = corruption_.inject(node, random_);
  if (kind.empty()) return;
  ++world_.faults[kind];
  ++world_.faults[kCorruptionAtRest];
  corrupted_.insert(node.number());
}

bool LifecycleScenario::replace_node() {
  if (!wait_for([this] { return unrepaired(); })) return false;
  SimNode& node = *nodes_[random_.below(nodes_.size())];
  node.wipe(SimNode::RejoinMode::kAnotherNode);
  // With equal limits, the other nodes evict first, and the snapshot always fits. With a lower one,
  // the new node must request an eviction as soon as it has installed the snapshot.
  if (overflows_) node.set_disk_limit(plan_.disk_limit - 4 * plan_.segments.segment_bytes_max);
  node.start();
  return true;
}

// A known limit of feature level 1 (docs/operating/upgrading.md, "Until you finalize"): a replica
// keeps its old records until a snapshot is installed, and may lack room for both. An empty replica
// has no such excuse.
void LifecycleScenario::wipe_stuck_node() {
  for (SimNode* node : nodes_) {
    if (!is_responsive(*node) || node->disk().free_bytes() > 4 * plan_.segments.free_bytes_min)
      continue;
    if (node->host()->metadata().feature_level() > kFirstFeatureLevel) continue;
    for (const server::Replica* replica : node->host()->replicas()) {
      const Index applied = replica->applied().index;
      if (applied == Index() || replica->status().received == Index()) continue;
      const auto since =
          receiving_.try_emplace({replica->core().self(), replica->group(), applied}, world_.now())
              .first->second;
      if (world_.now() < since + kMinute || !losses_.may_lose(*node)) continue;
      ++world_.faults["node wiped because it cannot hold two logs"];
      node->wipe(SimNode::RejoinMode::kAnotherNode);
      return node->start();
    }
  }
}

// ---------------------------------------------------------------- the final checks

std::string LifecycleScenario::unreplicated() const {
  if (const std::string what = placement_.unfinished(); !what.empty()) return "recovers: " + what;
  std::map<GroupId, Index> applied;
  for (SimNode* node : nodes_) {
    for (const server::Replica* replica : node->host()->replicas()) {
      const Index index = replica->applied().index;
      if (applied.try_emplace(replica->group(), index).first->second == index) continue;
      return fmt::format("recovers: a replica of group {} stays behind", replica->group().value());
    }
  }
  return {};
}

std::string LifecycleScenario::unrepaired() {
  std::string what = unreplicated();
  if (!what.empty() || corrupted_.empty() || corruption_.healed(what)) return what;
  // The check reads every log, which is too slow to repeat at each poll.
  world_.run_for(plan_.scrub.pass_interval / 2);
  return "recovers: " + what;
}

std::string LifecycleScenario::still_writing() {
  const auto operations = [this] {
    std::uint64_t sum = 0;
    for (const SimNode* node : nodes_) sum += node->disk().operations();
    return sum;
  };
  const std::uint64_t before = operations();
  world_.run_for(7 * kSecond);
  if (std::string what = unreplicated(); !what.empty()) return what;
  return operations() == before ? "" : "rests: the nodes keep writing without any appends";
}

std::string LifecycleScenario::unpurged(const SimNode& node) const {
  if (erased_.empty()) return {};
  for (const auto& file : node.disk().files()) {
    auto bytes = decompressed_segment(node.disk(), file.path);
    if (!bytes) return "recovers: " + bytes.error().message();
    if (bytes->empty()) bytes = node.disk().contents(file.path);
    const std::string_view text = as_text(*bytes);
    if (std::ranges::none_of(erased_,
                             [text](const std::string& marker) { return text.contains(marker); }))
      continue;
    return fmt::format("recovers: node {}: {} still has an erased record", node.number(),
                       file.path);
  }
  return {};
}

std::string LifecycleScenario::unsettled() {
  std::string what = still_writing();
  for (SimNode* node : nodes_) {
    if (what.empty()) what = SpaceChecker::audit(*node);
    if (what.empty()) what = unpurged(*node);
  }
  return what;
}

bool LifecycleScenario::verify_records(const SimNode& node) {
  Markers found;
  std::string missing = "recovers: the streams are not read to their end";
  const auto reader = make_client(kLifecycleNodes + node.number(), {node_address(node.number())});
  const auto on_update = [&](SimTail& tail) {
    while (!tail.closed) {
      const auto next = tail.reader.next();
      if (!next) {
        missing = "recovers: " + next.error().describe();
        tail.closed = true;
        return;
      }
      const auto& item = *next;
      if (!item) return;
      if (const auto* const record = std::get_if<ReadRecord>(&*item)) {
        found[{{.stream = record->stream_id, .shard = record->shard}, record->offset}] =
            as_text(record->value).substr(0, kMarkerBytes);
      } else if (std::holds_alternative<lignum::Tail::End>(*item)) {
        missing.clear();
        tail.closed = true;
      }
    }
  };
  reader->open_tail(
      {.streams = {"logs", "orders", "table"}, .start = {.kind = TailStart::Kind::kEarliest}},
      on_update, TailRoute::kAnyNode);
  if (!wait_for([&missing] { return missing; })) return false;
  const std::string lost = first_missing(acked_, found);
  if (!lost.empty())
    world_.violate(Verdict::kSafety,
                   fmt::format("recovers: node {} lacks {}", node.number(), lost));
  return lost.empty();
}

std::string LifecycleScenario::first_missing(const Markers& expected, const Markers& found) const {
  for (const auto& [position, marker] : expected) {
    const auto& [shard, offset] = position;
    const Offset start = checker_.start_of(shard);
    if (offset < start || erasing_.contains(position)) continue;
    if (found.contains(position) && found.at(position) == marker) continue;
    return fmt::format("the record {} at offset {} of shard {}/{}, which starts at {}", marker,
                       offset.value(), shard.stream.value(), shard.shard.value(), start.value());
  }
  return {};
}

Result<void> LifecycleScenario::verify_restored(SimDisk& disk,
                                                const std::vector<ShardExtent>& sections) const {
  Markers found;
  for (const ShardExtent& section : sections) {
    TRY_ASSIGN(batches, restored_batches(disk, plan_.segments, section));
    for (const Entry& batch : batches) {
      TRY_ASSIGN(reader, BatchReader::open(batch.payload.bytes()));
      while (true) {
        TRY_ASSIGN(record, reader.next());
        if (record == nullptr) break;
        const std::string marker(as_text(record->value.value_or(Bytes())).substr(0, kMarkerBytes));
        // A batch can begin below the start of its shard.
        if (record->offset >= section.start && erased_before_backup_.contains(marker))
          return fail(Errc::kCorrupt, "it has the erased record " + marker);
        found[{net::shard_of(section.shard), record->offset}] = marker;
      }
    }
  }
  const std::string lost = first_missing(acked_before_backup_, found);
  if (!lost.empty()) return fail(Errc::kCorrupt, "it lacks " + lost);
  return {};
}

bool LifecycleScenario::wait_for_recovery() {
  if (!wait_for([this] {
        if (!documents_.idle()) return std::string("documents: a request has no outcome");
        return open_appends_ > 0 ? "recovers: an append has no outcome" : unrepaired();
      }))
    return false;
  const bool appends = wait_for([this, wanted = acked_.size() + 8] {
    if (open_appends_ == 0) append(streams_.front());
    return acked_.size() < wanted ? "recovers: appends are still refused" : "";
  });
  // Every backup writes to the logs, so the nodes can only rest after the last one.
  next_backup_ = MonotonicTime::max();
  if (!appends || (tier_ && !backups_.settle_tier())) return false;
  return wait_for([this] { return unsettled(); });
}

void LifecycleScenario::play() {
  for (SimNode* node : nodes_) node->start();
  placement_.begin();
  if (Random random = world_.stream("finalization");
      plan_.feature_level < kMaxFeatureLevel && random.chance(1, 2)) {
    // This period includes the replacement of a node, so the level can rise during a snapshot.
    finalize_later(world_, nodes_, draw_between(random, 2 * kSecond, 20 * kSecond));
  }
  if (!std::ranges::all_of(streams_, [this](Stream& stream) { return create(stream); })) return;
  if (tier_) tier_->begin(/*tiers_streams=*/false);
  load(draw_between(random_, 3, 12) * kSecond, 80);
  if (!restore_policies() || !replace_node()) return;
  load(draw_between(random_, 3, 8) * kSecond, 100);
  for (SimNode* node : nodes_) node->disk().crash_at(UINT64_MAX);
  if (tier_) tier_->end();
  if (!restore_policies() || !wait_for_recovery()) return;
  for (SimNode* node : nodes_) documents_.verify(*node);
  for (const SimNode* node : nodes_) {
    if (!verify_records(*node)) return;
  }
}

}  // namespace lignum::jepsen
