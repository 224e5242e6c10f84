#include "jepsen/sim/workload/upgrade_workload.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "net/routing/routing_table.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/entry.h"
#include "server/group/host/group_host.h"
#include "server/group/meta/meta_group.h"
#include "server/group/requests.h"
#include "server/replica/replica.h"
#include "server/state/meta/meta_state.h"
#include "server/state/shard/shard_state.h"
#include "storage/format/checksums.h"
#include "storage/format/feature_level.h"
#include "storage/log/log_space.h"
#include "storage/node/identity_file.h"

namespace lignum::jepsen {

namespace {

constexpr Duration kUpgradeStepMax = 600 * kMillisecond;
constexpr Duration kFinalizeTimeout = 5 * kSecond;

// A command without effect, followed by field 2047 with the value 1.
Entry next_release_command(GroupId group) {
  const Payload known = group == kMetaGroup ? server::encode_raise_feature_level(kFirstFeatureLevel)
                                            : server::encode_trim_shard({}, Offset());
  constexpr std::array kNewField = {std::byte{0xf8}, std::byte{0x7f}, std::byte{1}};
  std::vector<std::byte> bytes(known.bytes().begin(), known.bytes().end());
  bytes.insert(bytes.end(), kNewField.begin(), kNewField.end());
  Entry entry;
  entry.header.kind = EntryKind::kCommand;
  entry.header.payload_bytes = static_cast<std::uint32_t>(bytes.size());
  entry.header.payload_crc = crc32c(bytes);
  entry.payload = Payload(std::move(bytes));
  return entry;
}

bool has_level_durably(const SimNode& node, FeatureLevel level) {
  const auto disk = node.disk().crash(0, {.data = Survival::kNone, .names = Survival::kNone});
  const auto read = storage::read_identity(*disk->root(), kTestFeatureLevel).value_or(std::nullopt);
  // Without a readable identity, no version would start.
  return !read || read->identity.feature_level == level;
}

}  // namespace

UpgradeWorkload::UpgradeWorkload(World& world, std::vector<SimNode*> nodes,
                                 CopyableFunction<void(SimNode&)> restart)
    : world_(world),
      nodes_(std::move(nodes)),
      restart_(std::move(restart)),
      random_(world.stream("upgrades")) {
  for (SimNode* node : nodes_) node->install_version(previous_);
}

// A node that was too old for the cluster gets the newest version, which may be a later one.
bool UpgradeWorkload::runs_next_release(SimNode& node) const {
  return node.host()->metadata().max_feature_level() >= next_;
}

void UpgradeWorkload::begin() {
  active_ = true;
  act();
}

void UpgradeWorkload::act() {
  if (!active_) return;
  SimNode& node = *nodes_[random_.below(nodes_.size())];
  if (random_.chance(1, 2)) {
    finalize();
  } else {
    change_version(node, !random_.chance(1, 12));
  }
  for (SimNode* each : nodes_) use_feature(*each);
  world_.queue.after(draw_between(random_, kMillisecond, kUpgradeStepMax), [this] { act(); });
}

void UpgradeWorkload::change_version(SimNode& node, bool upgrade) {
  node.install_version(upgrade ? next_ : previous_);
  if (!is_responsive(node) || runs_next_release(node) == upgrade) return;
  ++world_.faults[upgrade ? "node upgraded" : "node rolled back"];
  node.kill();
  if (random_.chance(1, 8)) return restart_(node);
  node.start();
}

void UpgradeWorkload::finalize() {
  for (SimNode* node : nodes_) {
    if (finalized_ || !is_responsive(*node) || !node->host()->replicas().front()->admitting()) {
      continue;
    }
    node->host()->router().on_meta([this, node](server::MetaGroup& meta) {
      meta.finalize(next_, node->clocks().monotonic + kFinalizeTimeout,
                    [this, node](const std::expected<server::Done, server::Refusal>& outcome) {
                      if (outcome) on_finalized(*node);
                    });
    });
    // A rollback races with the command.
    const bool may_succeed = std::ranges::all_of(
        node->host()->router().table()->nodes(),
        [this](const net::NodeRoute& each) { return each.max_feature_level >= next_; });
    if (!active_ || !may_succeed || random_.chance(1, 3)) continue;
    world_.queue.after(draw_between(random_, Duration(1), 30 * kMillisecond), [this] {
      if (active_) change_version(*nodes_[random_.below(nodes_.size())], false);
    });
  }
}

void UpgradeWorkload::on_finalized(SimNode& leader) {
  if (std::exchange(finalized_, true)) return;
  ++world_.faults[active_ ? "cluster finalized" : "cluster finalized after the faults"];
  for (const net::NodeRoute& member : leader.host()->router().table()->nodes()) {
    // An earlier request may have succeeded, and a node that has joined since may not have started.
    if (upgraded_.contains(member.replica) || member.address.empty()) continue;
    world_.violate(Verdict::kSafety,
                   fmt::format("feature level: the cluster was finalized, but node {} has never "
                               "run the next release",
                               world_.hosts.at(member.replica.node)));
  }
}

void UpgradeWorkload::use_feature(SimNode& node) {
  if (!is_responsive(node)) return;
  if (!node.host()->metadata().require_feature_level(next_, "the test feature")) return;
  for (server::Replica* replica : node.host()->replicas()) {
    Entry entry = next_release_command(replica->group());
    if (!replica->admitting() ||
        replica->space(entry.payload.size()) != storage::SpaceStatus::kReady) {
      continue;
    }
    const auto id = replica->propose(std::move(entry));
    if (!id) continue;
    ++world_.faults["command of the next feature level"];
    commands_[replica->group()].try_emplace(id->term, id->index);
  }
}

bool UpgradeWorkload::holds_new_command(SimNode& node) const {
  for (const server::Replica* replica : node.host()->replicas()) {
    const auto found = commands_.find(replica->group());
    if (found == commands_.end()) continue;
    const raft::Core& core = replica->core();
    for (const auto& [term, index] : found->second) {
      const bool covered = core.last().term == term && core.last().index >= index;
      if (covered || core.term_at(index) == term) return true;
    }
  }
  return false;
}

void UpgradeWorkload::observe(SimNode& node) {
  if (node.host() == nullptr || verified_[&node] == node.lives()) return;
  if (runs_next_release(node)) upgraded_.insert(node.self());
  const bool uses_level = node.host()->metadata().feature_level() == next_;
  if (!uses_level && !holds_new_command(node)) return;
  if (!runs_next_release(node) || !has_level_durably(node, next_)) {
    return world_.violate(
        Verdict::kSafety,
        fmt::format("feature level: node {} {}, but the previous release could open its directory",
                    node.number(),
                    uses_level ? "uses the next level" : "has a command of the next level"));
  }
  verified_[&node] = node.lives();
  // The other nodes may not have reached the level yet.
  if (active_) node.later(Duration::zero(), [this, &node] { use_feature(node); });
}

std::string UpgradeWorkload::complete() {
  std::string missing;
  for (SimNode* node : nodes_) {
    node->install_version(next_);
    if (is_responsive(*node) && !runs_next_release(*node)) {
      node->kill();
      node->start();
    }
    if (is_responsive(*node) && node->host()->metadata().feature_level() == next_) continue;
    missing = fmt::format("node {} does not reach the next feature level", node->number());
  }
  finalize();
  return missing;
}

void finalize_later(World& world, const std::vector<SimNode*>& nodes, Duration delay) {
  world.queue.after(delay, [&world, &nodes] {
    for (SimNode* node : nodes) {
      if (!is_responsive(*node)) continue;
      if (node->host()->metadata().feature_level() == kMaxFeatureLevel) {
        ++world.faults["cluster finalized without restarts"];
        return;
      }
      // Every node but the metadata leader refuses.
      node->host()->router().on_meta([node](server::MetaGroup& meta) {
        meta.finalize(kMaxFeatureLevel, node->clocks().monotonic + kFinalizeTimeout,
                      [](const std::expected<server::Done, server::Refusal>& /*outcome*/) {});
      });
    }
    finalize_later(world, nodes, kUpgradeStepMax);
  });
}

}  // namespace lignum::jepsen
