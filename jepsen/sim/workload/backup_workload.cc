#include "jepsen/sim/workload/backup_workload.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <iterator>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/sim/checker/replica_log.h"
#include "jepsen/sim/checker/tier_checker.h"
#include "jepsen/sim/env/memory_store.h"
#include "jepsen/sim/env/sim_disk.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/workload/compaction_workload.h"
#include "jepsen/sim/workload/shard_move_workload.h"
#include "jepsen/sim/workload/tier_workload.h"
#include "jepsen/sim/workload/workload.h"
#include "net/backup/backup_job.h"
#include "net/backup/backup_retention.h"
#include "net/backup/cluster_reader.h"
#include "net/backup/repository.h"
#include "net/backup/verify.h"
#include "net/proto/backup.pb.h"
#include "net/proto/client.pb.h"
#include "net/routing/shard_moves.h"
#include "net/tls/cluster_keys.h"
#include "net/wire/call.h"
#include "raft/base/buggify.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/backup/restore.h"
#include "server/group/data/data_group.h"
#include "server/group/host/hosted_group.h"
#include "server/group/host/offline_quorum_recovery.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/state/shard/shard_state.h"
#include "storage/node/identity_file.h"
#include "storage/node/state_store.h"

namespace lignum::jepsen {

namespace {

constexpr std::uint32_t kDeadlineMs = 2000;
constexpr Duration kBackupTimeout = 30 * kSecond;
constexpr Duration kPause = 50 * kMillisecond;
// The longest retention of backups.
constexpr Duration kKeepMax = 12 * kDay;
constexpr storage::ClusterId kRestoredCluster{.bytes = {std::byte{8}}};
// Small, so that a backup has many.
constexpr std::size_t kSmallBundle = std::size_t{8} << 10;

const net::ClusterKeys& signing_keys() {
  static const auto kKeys = *net::ClusterKeys::derive(std::string(64, 'f'));
  return *kKeys;
}

bool warns_of_erased_records(const net::BackupResult& outcome, GroupId group) {
  const std::string text = fmt::format("group {} still holds erased records", group.value());
  return std::ranges::any_of(
      outcome.warnings, [&text](const std::string& warning) { return warning.contains(text); });
}

// Returns a random offloaded batch of each shard on the node.
Result<std::vector<Entry>> sample_offloaded(SimNode& node, TierChecker& checker, Random& random) {
  std::vector<Entry> sample;
  if (!is_responsive(node)) return sample;
  const auto groups = node.host()->router().hosted_groups();
  for (const auto& [group, hosted] : *groups) {
    // A follower may still name objects that have expired.
    if (hosted->data() == nullptr || !hosted->data()->replica().admitting()) continue;
    const server::ShardState& state = hosted->data()->state();
    for (const auto& [key, shard] : state.shards()) {
      TRY_ASSIGN(batches, read_offloaded(checker.repository(), group, state.tier(), key, shard));
      if (!batches.empty()) sample.push_back(batches[random.below(batches.size())]);
    }
  }
  return sample;
}

// The cluster must return those batches byte for byte.
Result<void> compare_offloaded_reads(SimNode& node, TierChecker& checker, Random& random,
                                     const net::ClusterReader::SendRequest& send) {
  TRY_ASSIGN(sample, sample_offloaded(node, checker, random));
  for (const Entry& batch : sample) {
    const ShardKey shard = net::shard_of(batch.header.shard);
    wire::Request request;
    wire::ReadRequest& read = *request.mutable_read();
    read.set_stream(shard.stream.value());
    read.set_shard(shard.shard.value());
    read.set_from_offset(batch.header.base_offset.value());
    read.set_linearizable(true);
    const net::CallResult result = send(request);
    // Retention, or the deletion of the stream, may have overtaken the read.
    const Errc code = result.error ? result.error->code() : Errc();
    if (code == Errc::kTrimmed || code == Errc::kNotFound) continue;
    const Bytes expected = batch.payload.bytes();
    if (std::ranges::mismatch(expected, result.payload.bytes()).in1 == expected.end()) continue;
    return fail(Errc::kCorrupt,
                fmt::format("reading offset {} of shard {}/{} from the tier returns {}",
                            read.from_offset(), read.stream(), read.shard(),
                            result.error ? result.error->describe() : "other bytes"));
  }
  return {};
}

}  // namespace

BackupWorkload::BackupWorkload(World& world, std::vector<SimNode*> nodes, Workload& workload,
                               bool moves, CompactionWorkload* compaction, TierWorkload* tier)
    : world_(world),
      nodes_(std::move(nodes)),
      workload_(&workload),
      moves_(moves),
      compaction_(compaction),
      random_(world.stream("backups")),
      tier_(tier) {}

BackupWorkload::BackupWorkload(World& world, std::vector<SimNode*> nodes, RestoreCheck check,
                               TierWorkload* tier)
    : world_(world),
      nodes_(std::move(nodes)),
      check_(std::move(check)),
      random_(world.stream("backups")),
      tier_(tier) {}

bool BackupWorkload::wait_until(MonotonicTime at) {
  bool passed = false;
  world_.queue.at(at, [&passed] { passed = true; });
  while (!passed) world_.queue.step();
  return !world_.violation();
}

net::CallResult BackupWorkload::ask_node(SimNode& node, const wire::Request& request) {
  const auto service_reply = std::make_shared<std::optional<server::ServiceReply>>();
  server::dispatch(
      node.services(), {.request = request, .payload = {}, .caller = {.has_token = true}},
      [service_reply](server::ServiceReply given) { *service_reply = std::move(given); });
  // A node that dies never replies.
  const MonotonicTime deadline = world_.now() + 2 * kDeadlineMs * kMillisecond;
  while (!*service_reply && world_.now() < deadline && !world_.violation()) {
    if (!world_.queue.step()) break;
  }
  if (const std::optional<server::ServiceReply>& given = *service_reply) return result_of(*given);
  return {.error = Error(Errc::kTimeout, "no reply"), .response = {}, .payload = {}};
}

net::CallResult BackupWorkload::send_request(const wire::Request& request) {
  const MonotonicTime deadline = world_.now() + kBackupTimeout;
  wire::Request asked = request;
  asked.set_deadline_ms(kDeadlineMs);
  std::size_t attempts = 0;
  net::CallResult result{.error = Error(Errc::kTimeout, "no node"), .response = {}, .payload = {}};
  while (world_.now() < deadline && !world_.violation()) {
    SimNode& node = *nodes_[random_.below(nodes_.size())];
    // A job with a tier sends many more requests, so it must not wait after each wrong guess.
    const Duration pause = tier_ == nullptr || ++attempts > 2 * nodes_.size() ? kPause : Duration();
    if (is_responsive(node)) {
      result = ask_node(node, asked);
      if (!result.error || !result.error->may_retry()) return result;
    }
    if (!wait_until(world_.now() + pause)) break;
  }
  return result;
}

void BackupWorkload::make_until(MonotonicTime end) {
  while (world_.now() < end && !world_.violation()) {
    make_one();
    if (tier_ != nullptr || random_.chance(1, 6)) lose_object();
    if (!wait_until(world_.now() + draw_between(random_, kPause, 3 * kSecond))) return;
  }
}

void BackupWorkload::lose_object() {
  if (tier_ != nullptr) {
    if (!tier_->disturb_objects()) return;
    intact_.clear();
    lost_when_overtaken_ = overtaken_;
    return;
  }
  if (store_.objects.empty()) return;
  const auto nth = static_cast<std::ptrdiff_t>(random_.below(store_.objects.size()));
  const auto object = std::next(store_.objects.begin(), nth);
  if (random_.chance(1, 2) || object->second.empty()) {
    store_.objects.erase(object);
  } else {
    // Another party overwrites the object.
    object->second.back() ^= std::byte{1};
    store_.written[object->first] = store_.clock + Duration(++touches_);
  }
  intact_.clear();
  ++world_.faults["backup object lost"];
}

MemoryStore::Fault BackupWorkload::draw_fault(MemoryStore::Call call, const std::string& name) {
  using Fault = MemoryStore::Fault;
  // A draw for the files of a tier would change the runs of the corpus and of the mutants. Those
  // lookups fail in the runs with a tier.
  if (name.contains("-tier-") || name.contains("/tier/") || name.contains("/holds/"))
    return Fault::kNone;
  if (!draw_chance(random_, fault_rate_)) return Fault::kNone;
  ++world_.faults["backup store failed"];
  if (call == MemoryStore::Call::kRemove && random_.chance(1, 2)) return Fault::kRefused;
  // Only before the backup's last check of the store.
  if (call == MemoryStore::Call::kPut && name.contains("/data/") && random_.chance(1, 2)) {
    lose_object();
    return Fault::kNone;
  }
  if (random_.chance(1, 3) && !store_.objects.empty()) {
    // An old write arrives once more, which renews the date of its object.
    const auto nth = static_cast<std::ptrdiff_t>(random_.below(store_.objects.size()));
    const std::string& again = std::next(store_.objects.begin(), nth)->first;
    store_.written[again] = store_.clock + Duration(++touches_);
    return Fault::kNone;
  }
  return random_.chance(1, 2) ? Fault::kFails : Fault::kReplyIsLost;
}

MemoryStore::Fault BackupWorkload::draw_tier_fault(MemoryStore::Call call,
                                                   const std::string& name) {
  if (!tier_->is_faulty()) return MemoryStore::Fault::kNone;
  const bool writes = call == MemoryStore::Call::kPut;
  if (writes && name.contains("/data/") && random_.chance(1, 20)) lose_object();
  if (!overtaken_ && fault_rate_ > 0 && random_.chance(1, writes ? 80 : 500)) {
    overtaken_ = true;
    ++world_.faults["tier job overtaken"];
    // The second job can delete what the first one has replaced.
    for (std::uint64_t jobs = 1 + random_.below(2); jobs > 0; --jobs) {
      store_.clock += draw_between(random_, kHour, 14 * kDay);
      wait_until(world_.now() + draw_between(random_, kPause, kSecond));
      static_cast<void>(run_job());
    }
    // Expiry protects only the backups that the store lists.
    store_.clock += kHour;
  }
  return tier_->draw_fault(call, name);
}

net::CallResult BackupWorkload::call(const wire::Request& request, const net::ClusterKeys& signer) {
  net::CallResult result{.error = {}, .response = {}, .payload = {}};
  if (request.read_group().has_sign()) {
    result.response.mutable_read_group()->set_signature(
        signer.sign_backup(request.read_group().sign()));
    return result;
  }
  if (request.read_group().has_publish())
    return tier_->publish(request, [&] { return send_request(request); });
  result = send_request(request);
  if (result.response.has_read_group()) {
    result.response.mutable_read_group()->set_cluster_key(signer.public_key());
  }
  return result;
}

Result<net::BackupResult> BackupWorkload::run_job() {
  net::ClusterReader cluster([this](const wire::Request& request) {
    if (request.read_group().pause_compaction_ms() > 0 && random_.chance(1, 3)) {
      // As if a new leader did not know of the pause.
      net::CallResult result{.error = {}, .response = {}, .payload = {}};
      result.response.mutable_read_group();
      return result;
    }
    if ((compaction_ != nullptr || check_) && request.read_group().has_batches() &&
        random_.chance(1, 8)) {
      wait_until(world_.now() + draw_between(random_, kPause, kSecond));
    }
    return call(request, signing_keys());
  });
  net::BackupOptions options;
  options.bundle_bytes = kSmallBundle;
  TierChecker::Versions versions;
  if (tier_ != nullptr) {
    options = tier_->draw_options();
    // After a recovery from a lost quorum, the operator must claim the tier. In any other run, a
    // refusal is a false alarm, and must fail the run.
    options.claims = world_.faults.contains("quorum lost");
    versions = tier_->checker().versions();
  }
  TRY_ASSIGN(outcome, net::make_backup(cluster, store_, options));
  if (tier_ != nullptr) tier_->checker().on_backup(outcome, versions);
  net::BackupRepository repository(store_, net::cluster_name(outcome.backup.cluster_id()), keys());
  const auto expired = net::expire_backups(
      repository, outcome.name, draw_between(random_, kDay, kKeepMax), outcome.listed_before);
  if (expired) world_.faults["backups expired"] += expired->backups;
  return outcome;
}

void BackupWorkload::make_one() {
  store_.clock += draw_between(random_, kDay / 2, 4 * kDay);
  fault_rate_ = random_.chance(1, 3) ? 30'000 : 0;
  store_.fault = [this](MemoryStore::Call call, const std::string& name) {
    return tier_ == nullptr ? draw_fault(call, name) : draw_tier_fault(call, name);
  };
  store_.lists_late = random_.chance(1, 3);
  const MonotonicTime invoked = world_.now();
  if (compaction_ != nullptr) compacted_ends_ = compaction_->acknowledged();
  overtaken_ = lost_when_overtaken_ = false;
  const auto outcome = run_job();
  store_.fault = nullptr;
  store_.lists_late = false;
  if (world_.violation() || !outcome) return;
  ++world_.faults[outcome->complete() ? "backups" : "incomplete backups"];
  // A job that has overtaken this one may have expired its backup, and its faults may have followed
  // this job's last check of the store.
  const std::string file = kSimulatedCluster.text() + "/backups/" + outcome->name;
  if (lost_when_overtaken_ || (overtaken_ && !store_.objects.contains(file))) return;
  // Unlike a plain backup, a tier cannot always replace a lost object, and the backup then says so.
  if (tier_ != nullptr && tier_->was_damaged() && !outcome->complete()) return;
  verify(*outcome, invoked);
}

bool BackupWorkload::settle_tier() {
  constexpr int kRoundsMax = 10;
  std::string problem;
  // Until now, the last restored cluster has held its backup.
  store_.erase(kSimulatedCluster.text() + "/holds/" + kRestoredCluster.text());
  for (int round = 0; round < kRoundsMax && wait_until(world_.now() + round * kSecond); ++round) {
    store_.clock += kKeepMax + kDay;
    const auto outcome = run_job();
    if (!outcome) {
      problem = "backups do not recover: " + outcome.error().message();
    } else if (!outcome->complete()) {
      problem = "backups do not recover: " + net::missing_in(outcome->backup);
    } else {
      problem = tier_->checker().find_garbage();
    }
    // The second round has no new records, and deletes what the first one has left over.
    if (!problem.empty() || round == 0) continue;
    const auto send = std::bind_front(&BackupWorkload::send_request, this);
    for (SimNode* node : nodes_) {
      const auto same = compare_offloaded_reads(*node, tier_->checker(), random_, send);
      if (!same) world_.violate(Verdict::kSafety, "history: " + same.error().message());
    }
    return !world_.violation();
  }
  world_.violate(Verdict::kLiveness, problem);
  return false;
}

void BackupWorkload::verify(const net::BackupResult& outcome, MonotonicTime invoked) {
  const WithoutBuggify plain;
  const auto violation = [this](const std::string& why) {
    world_.violate(Verdict::kSafety, "a backup cannot be restored: " + why);
  };
  intact_.insert(net::backup_time(net::backup_name_time(outcome.backup)));
  if (const auto problem = find_corruption()) return violation(*problem);
  net::BackupRepository repository(store_, net::cluster_name(outcome.backup.cluster_id()), keys());
  const auto disk = restore(repository, outcome.backup);
  if (!disk) return violation(disk.error().message());
  Extents extents;
  for (const schema::GroupBackup& group : outcome.backup.groups()) {
    // A group may be out of reach, and a stream deleted. But no fault of these runs loses records.
    // Only compactions may overtake every attempt of a backup, which then says so.
    if (group.missing().contains("are lost") && !group.missing().contains("was compacted")) {
      return world_.violate(Verdict::kSafety, "a backup lacks records: " + group.missing());
    }
    if (!group.has_list() || !group.missing().empty()) continue;
    const auto added = add_extents(repository, outcome, group, **disk, extents);
    if (!added) return violation(added.error().message());
    if (compaction_ == nullptr) continue;
    const auto tables =
        compaction_->check_restored(**disk, GroupId(group.group()), compacted_ends_);
    if (!tables) return violation(tables.error().message());
  }
  // The group that is missing may have the end of any shard.
  if (moves_ && !outcome.complete()) return;
  const auto checked = check_records(extents, **disk, invoked);
  if (!checked) violation(checked.error().message());
}

Result<void> BackupWorkload::check_records(const Extents& extents, SimDisk& disk,
                                           MonotonicTime invoked) {
  if (!check_) {
    for (const auto& [shard, sections] : extents) TRY(read_shard(shard, sections, disk, invoked));
    return {};
  }
  std::vector<ShardExtent> all;
  for (const auto& [shard, sections] : extents) {
    for (const auto& [number, extent] : sections) all.push_back(extent);
  }
  return check_(disk, all);
}

std::optional<std::string> BackupWorkload::find_corruption() {
  const auto checked =
      net::verify_backups(store_, [](const auto&) { return Result<void>(); }, keys());
  if (!checked) return checked.error().message();
  for (const std::string& corruption : checked->corruption) {
    const auto is_named = [&corruption](const std::string& time) {
      return corruption.contains(time);
    };
    if (std::ranges::any_of(intact_, is_named)) return corruption;
  }
  return std::nullopt;
}

Result<std::size_t> BackupWorkload::groups_on(const SimDisk& disk) const {
  const auto copy = disk.clone();
  const auto root = copy->root();
  storage::MemoryStateStore states;
  TRY_ASSIGN(node,
             server::OfflineQuorumRecovery::open({.root = *root,
                                                  .store = states,
                                                  .reset_store = [] { return Result<void>(); },
                                                  .segments = nodes_.front()->plan().segments,
                                                  .now = {},
                                                  .report = [](auto, const std::string&) {}}));
  return node->survivors().size();
}

Result<std::unique_ptr<SimDisk>> BackupWorkload::restore(net::BackupRepository& repository,
                                                         const schema::BackupRecord& backup) {
  server::RestoreOptions options{.cluster = kRestoredCluster,
                                 .incarnation = NodeIncarnation(1),
                                 .segments = nodes_.front()->plan().segments};
  // Without a backup location, the offloaded records return to the disk.
  if (tier_ != nullptr && random_.chance(2, 3)) {
    restored_store_.open_other = [this](const std::string& /*url*/) {
      return std::shared_ptr<MemoryStore>(&store_, [](MemoryStore* /*unowned*/) {});
    };
    options.inherit_tier = [&]() -> Result<void> {
      net::BackupRepository heir(restored_store_, kRestoredCluster.text(), keys());
      TRY(net::inherit_tier(heir, repository, "original", backup));
      return {};
    };
  }
  restored_store_.objects.clear();
  SimDisk whole({.keeps_calls = false});
  TRY(server::restore_backup(*whole.root(), repository, backup, options));
  TRY_ASSIGN(groups, groups_on(whole));
  if (std::cmp_less(groups, backup.groups_size()))
    return fail(Errc::kCorrupt, "a group does not start");

  restored_store_.objects.clear();
  SimDisk dying({.keeps_calls = false});
  dying.crash_at(1 + random_.below(whole.operations()));
  static_cast<void>(server::restore_backup(*dying.root(), repository, backup, options));
  std::unique_ptr<SimDisk> disk = dying.crash(random_.next(), {});
  ++world_.faults["restore killed"];
  const auto again = server::restore_backup(*disk->root(), repository, backup, options);
  // It is refused if the first one had finished.
  if (!again && again.error().code() != Errc::kAlreadyExists) return std::unexpected(again.error());
  disk = disk->crash(random_.next(), {});
  if (groups_on(*disk).value_or(0) != groups) {
    world_.violate(Verdict::kSafety,
                   "a node starts from half of a restore, which cannot be repeated");
  }
  return disk;
}

Result<void> BackupWorkload::add_extents(net::BackupRepository& repository,
                                         const net::BackupResult& outcome,
                                         const schema::GroupBackup& group, SimDisk& disk,
                                         Extents& extents) {
  net::BackupRepository restored(restored_store_, kRestoredCluster.text(), keys());
  TRY_ASSIGN(state, repository.state(group));
  for (const schema::ShardEnd& shard : state.shards()) {
    const ShardKey key = net::key_of(shard);
    const bool is_watched =
        check_ || std::ranges::find(workload_->streams(), key.stream, &WorkloadStream::id) !=
                      workload_->streams().end();
    if (!is_watched || net::is_compacted_log(key)) continue;
    ShardExtent& extent =
        extents[net::shard_of(key)][net::section_of(key)] = {.group = GroupId(group.group()),
                                                             .shard = key,
                                                             .start = Offset(shard.start()),
                                                             .next = Offset(shard.next())};
    extent.holds_erased = warns_of_erased_records(outcome, extent.group);
    if (tier_ == nullptr) continue;
    TRY_ASSIGN(offloaded, read_restored_tier(disk, restored, extent.group, key));
    extent.offloaded = std::move(offloaded);
  }
  return {};
}

Result<void> BackupWorkload::read_shard(ShardKey shard,
                                        const std::map<std::uint32_t, ShardExtent>& sections,
                                        SimDisk& disk, MonotonicTime invoked) {
  const Offset end = sections.rbegin()->second.next;
  Offset from = end;
  std::vector<Value> values;
  // A restore leaves out what lies before a section that was trimmed.
  for (auto at = sections.rbegin(); at != sections.rend() && at->second.next == from; ++at) {
    TRY_ASSIGN(own, read_replica_shard(disk, nodes_.front()->plan().segments, at->second));
    values.insert(values.begin(), own.begin(), own.end());
    from = at->second.start;
  }
  workload_->history().shard(shard).add(Read{.client = workload_->new_client(),
                                             .from = from,
                                             .end = end,
                                             .invoked = to_micros(invoked),
                                             .returned = to_micros(world_.now())},
                                        values);
  return {};
}

}  // namespace lignum::jepsen
