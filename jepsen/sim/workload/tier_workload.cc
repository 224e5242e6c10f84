#include "jepsen/sim/workload/tier_workload.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <iterator>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "jepsen/sim/env/memory_store.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/sim_server.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/nemesis/log_corruption.h"
#include "jepsen/sim/workload/shard_move_workload.h"
#include "net/backup/backup_crypto.h"
#include "net/backup/backup_job.h"
#include "net/proto/client.pb.h"
#include "net/proto/commands.pb.h"
#include "net/proto/parse_proto.h"
#include "net/routing/stream_route.h"
#include "net/wire/call.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "server/group/data/data_group.h"
#include "server/group/host/hosted_group.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/state/shard/shard_state.h"
#include "storage/object/object_store.h"

namespace lignum::jepsen {

namespace {

net::BackupKeys draw_backup_keys(Random& random) {
  if (random.chance(1, 2)) return {};
  const auto key = [](char digit) {
    return *net::BackupKey::parse(std::string(net::BackupKey::kPrefix) + std::string(64, digit));
  };
  return {.encryption = {key('1'), key('2')}};
}

}  // namespace

// The store as the nodes see it. They only ever download.
class TierWorkload::NodeStore final : public storage::ObjectStore {
 public:
  explicit NodeStore(TierWorkload& tier) : tier_(tier) {}

  Result<std::vector<std::byte>> get(const std::string& name) override {
    return tier_.download(name);
  }
  Result<storage::StoredObjects> list(std::string_view /*directory*/) override { return refuse(); }
  Result<std::vector<std::string>> directories() override { return refuse(); }
  Result<storage::StoredObject> find(const std::string& /*name*/) override { return refuse(); }
  Result<void> put(const std::string& /*name*/, Bytes /*bytes*/) override { return refuse(); }
  Result<void> remove(const std::string& /*name*/) override { return refuse(); }
  Result<WallTime> now() override { return refuse(); }

 private:
  static std::unexpected<Error> refuse() {
    return fail(Errc::kPermissionDenied, "a node may only download");
  }

  TierWorkload& tier_;
};

TierWorkload::TierWorkload(World& world, std::vector<SimNode*> nodes, std::size_t record_bytes)
    : world_(world),
      nodes_(std::move(nodes)),
      record_bytes_(record_bytes),
      random_(world.stream("tier")),
      faults_(random_.next()),
      keys_(draw_backup_keys(random_)),
      checker_(world, store_, kSimulatedCluster.text(), keys_) {
  ++world_.faults["tier"];
  // The smallest cache holds about two bundles.
  const SimNode::Tier tier{
      .connection = {.store = std::make_shared<NodeStore>(*this), .keys = keys_},
      .cache_bytes = std::size_t{16 << 10} << (2 * random_.below(3))};
  for (SimNode* node : nodes_) node->set_tier(tier);
}

void TierWorkload::begin(bool tiers_streams) {
  faulty_ = true;
  tiers_streams_ = tiers_streams;
  step();
}

void TierWorkload::end() {
  faulty_ = false;
  down_until_ = {};
  finish_deletions();
  put_back();
}

void TierWorkload::observe(SimNode& node) {
  // Most readers accept a failed read, or repeat it on another node.
  if (world_.faults.contains(kGapReported) && !disk_faults_injected(world_))
    world_.violate(Verdict::kSafety, "history: a node reports a gap, although no disk has failed");
  if (node.host() == nullptr) return;
  const auto groups = node.host()->router().hosted_groups();
  for (const auto& [group, hosted] : *groups) {
    server::DataGroup* const data = hosted->data();
    if (data == nullptr || data->replica().halted()) continue;
    const server::ShardState& state = data->state();
    if (!checker_.observe(group, data->replica().applied().index, state.tier(), state.shards()))
      continue;
    std::uint64_t& records = records_[group] = 0;
    for (const auto& [key, shard] : state.shards())
      records += shard.next - server::backed_up_from(shard);
  }
}

bool TierWorkload::strikes(Fault fault, std::uint64_t one_in, const char* name) {
  if (!faulty_ || (faults_ >> std::to_underlying(fault) & 1U) == 0 || !random_.chance(1, one_in))
    return false;
  ++world_.faults[name];
  world_.trace_event(TraceKind::kFault, 0, std::to_underlying(fault), 0,
                     [name] { return std::string(name); });
  return true;
}

void TierWorkload::step() {
  if (!faulty_) return;
  world_.queue.after(draw_between(random_, kMillisecond, 600 * kMillisecond), [this] { step(); });
  const MonotonicTime until = world_.now() + draw_between(random_, kMillisecond, 6 * kSecond);
  if (strikes(Fault::kOutage, 50, "tier down")) down_until_ = until;
  if (!publications_.empty() && strikes(Fault::kReplay, 2, "tier publication replayed")) {
    // The newest one is the most likely to fit the group's sublists.
    send_to_all(random_.chance(1, 2) ? publications_.back()
                                     : publications_[random_.below(publications_.size())]);
  }
  SimNode& node = *nodes_[random_.below(nodes_.size())];
  if (!is_responsive(node)) return;
  if (strikes(Fault::kHang, 30, "tier downloads hang")) node.pools().stall_downloads(until);
  if (tiers_streams_) set_local_retention(node);
}

void TierWorkload::set_local_retention(SimNode& node) {
  constexpr std::array<std::int64_t, 6> kRetentionsMs = {0, 0, 0, 500, 3000, -1};
  const auto table = node.host()->router().table();
  for (const net::StreamRoute* stream : table->streams()) {
    // Compacted streams are included, and must refuse.
    if (!random_.chance(1, stream->local_retention_ms ? 20 : 3)) continue;
    wire::Request request;
    request.mutable_change_stream()->set_name(stream->name);
    request.mutable_change_stream()->mutable_settings()->set_local_retention_ms(
        kRetentionsMs.at(random_.below(kRetentionsMs.size())));
    send_to_all(request);
  }
}

void TierWorkload::send_to_all(const wire::Request& request) {
  wire::Request timed = request;
  timed.set_deadline_ms(2000);
  for (SimNode* node : nodes_) {
    if (!is_responsive(*node)) continue;
    node->later(Duration::zero(), [this, node, timed] {
      server::dispatch(node->services(),
                       {.request = timed, .payload = {}, .caller = {.has_token = true}},
                       [this, timed](const server::ServiceReply& reply) {
                         note_reply(timed, result_of(reply));
                       });
    });
  }
}

net::CallResult TierWorkload::publish(const wire::Request& request,
                                      const CopyableFunction<net::CallResult()>& send) {
  net::CallResult result{.error = Error(Errc::kCancelled, "killed"), .response = {}, .payload = {}};
  if (!strikes(Fault::kKilledJob, 10, "tier job killed")) result = send();
  note_reply(request, result);
  if (faulty_) publications_.push_back(request);
  return result;
}

void TierWorkload::note_reply(const wire::Request& request, const net::CallResult& result) {
  if (result.error || !request.read_group().has_publish()) return;
  schema::PublishBundles command;
  const bool parsed = parse_proto(command, request.read_group().publish());
  CHECK(parsed);
  const std::uint32_t group = request.read_group().group();
  if (used_versions_.emplace(group, command.version_us()).second) return;
  world_.violate(Verdict::kSafety,
                 fmt::format("fencing: group {} has accepted two publications for version {}",
                             group, command.version_us()));
}

net::BackupOptions TierWorkload::draw_options() {
  // Bundles grow with the number of records, or reading them all would exceed the time that the
  // workloads allow their readers.
  constexpr std::size_t kBundlesWanted = 24;
  constexpr std::size_t kBundleBytesMin = 8 << 10;
  std::size_t bytes = 0;
  for (const auto& [group, records] : records_) bytes += records * record_bytes_;
  if (!keys_.empty() && strikes(Fault::kNewKey, 6, "tier key rotated"))
    std::ranges::reverse(keys_.encryption);
  calls_fail_ = random_.chance(1, 3);
  net::BackupOptions options;
  // Real bundles take about a quarter of the smallest memory pool that is recommended for a tier.
  options.bundle_bytes = std::clamp(std::bit_floor(bytes / kBundlesWanted), kBundleBytesMin,
                                    nodes_.front()->plan().memory_bytes / 4);
  options.keys = keys_.encryption;
  options.scheduled = !faulty_ || random_.chance(3, 4);
  options.sublist_bundles = 3;
  if (faulty_ && random_.chance(1, 2)) options.rewrite_bytes_min = kBundleBytesMin;
  return options;
}

MemoryStore::Fault TierWorkload::draw_fault(MemoryStore::Call call, const std::string& name) {
  using Outcome = MemoryStore::Fault;
  if (world_.now() < down_until_) return Outcome::kFails;
  // After such a jump, the grace period no longer protects what the job has written so far.
  if (strikes(Fault::kClockJump, 200, "tier clock jumped")) store_.clock += 5 * kDay;
  if (call == MemoryStore::Call::kRemove && name.contains("/data/") &&
      strikes(Fault::kLateDeletion, 4, "tier deletion delayed")) {
    late_deletions_.push_back(name);
    // Unlike a timeout, this error lets the expiry continue, so that many deletions are delayed.
    return Outcome::kRefused;
  }
  if (!calls_fail_) return Outcome::kNone;
  if (strikes(Fault::kCorruptReply, 100, "tier reply corrupted")) {
    was_damaged_ = true;
    return Outcome::kCorruptReply;
  }
  if (!strikes(Fault::kFailedCall, 200, "backup store failed")) return Outcome::kNone;
  return random_.chance(1, 2) ? Outcome::kFails : Outcome::kReplyIsLost;
}

Result<std::vector<std::byte>> TierWorkload::download(const std::string& name) {
  if (world_.now() < down_until_ || strikes(Fault::kFailedCall, 50, "tier download failed"))
    return fail(Errc::kUnavailable, "the store failed");
  const auto found = store_.objects.find(name);
  if (found == store_.objects.end()) return fail(Errc::kNotFound, name + " is missing");
  if (checker_.is_bundle(name)) world_.faults["tier read by a node"] = 1;
  std::vector<std::byte> bytes = found->second;
  if (strikes(Fault::kCorruptReply, 50, "tier reply corrupted"))
    bytes[random_.below(bytes.size())] ^= std::byte{4};
  return bytes;
}

bool TierWorkload::disturb_objects() {
  if (random_.chance(1, 4)) put_back();
  if (!late_deletions_.empty() && random_.chance(1, 4)) {
    finish_deletions();
    return true;
  }
  if (store_.objects.empty()) return false;
  const auto object = std::next(store_.objects.begin(),
                                static_cast<std::ptrdiff_t>(random_.below(store_.objects.size())));
  if (!object->first.contains("/data/") || !strikes(Fault::kLostObject, 2, "tier object lost"))
    return false;
  was_damaged_ = true;
  destroyed_.insert(object->first);
  if (random_.chance(1, 2)) {
    store_.objects.erase(object);
  } else {
    object->second.push_back(std::byte{1});
  }
  return true;
}

// The operator restores them from the old versions in the bucket.
void TierWorkload::put_back() {
  for (const std::string& name : std::exchange(destroyed_, {})) {
    const auto& intact = checker_.mirror().objects;
    if (!intact.contains(name)) continue;
    store_.objects[name] = intact.at(name);
    store_.written[name] = store_.clock;
  }
}

void TierWorkload::finish_deletions() {
  for (const std::string& name : std::exchange(late_deletions_, {})) store_.erase(name);
}

}  // namespace lignum::jepsen
