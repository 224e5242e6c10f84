#include "jepsen/sim/checker/final_check.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/check/linearizability_checker.h"
#include "jepsen/check/violation.h"
#include "jepsen/sim/checker/replica_log.h"
#include "jepsen/sim/checker/tier_checker.h"
#include "jepsen/sim/env/sim_disk.h"
#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/workload/workload.h"
#include "net/routing/shard_moves.h"
#include "raft/base/buggify.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/group/data/data_group.h"
#include "server/group/host/group_host.h"
#include "server/group/host/hosted_group.h"
#include "server/group/router.h"
#include "server/replica/replica.h"
#include "server/state/shard/shard_state.h"
#include "storage/io/data_layout.h"
#include "storage/node/snapshot_file.h"

namespace lignum::jepsen {

namespace {

void report_violations(World& world, const CheckReport& report) {
  for (const Violation& violation : report.violations.kept()) {
    world.violate(Verdict::kSafety, violation.describe());
  }
}

const server::Replica* replica_of(SimNode& node, GroupId group) {
  for (const server::Replica* each : node.host()->replicas()) {
    if (each->group() == group && !each->halted()) return each;
  }
  return nullptr;
}

}  // namespace

std::vector<ShardKey> FinalCheck::shards() const {
  std::vector<ShardKey> shards;
  for (const WorkloadStream& stream : workload_.streams()) {
    for (std::uint32_t shard = 0; shard < stream.shards; ++shard) {
      shards.push_back({.stream = stream.id, .shard = ShardNumber(shard)});
    }
  }
  return shards;
}

ShardExtent FinalCheck::extent_of(GroupId group, const server::ShardState& state,
                                  ShardKey key) const {
  const server::Shard& section = state.shards().at(key);
  ShardExtent extent{.group = group, .shard = key, .start = section.start, .next = section.next};
  if (tier_ == nullptr) return extent;
  if (auto offloaded = read_offloaded(*tier_, group, state.tier(), key, section)) {
    extent.offloaded = *std::move(offloaded);
  } else {
    world_.violate(Verdict::kSafety, "coverage: " + offloaded.error().message());
  }
  return extent;
}

std::vector<FinalCheck::Copy> FinalCheck::copies() const {
  const std::vector<ShardKey> watched = shards();
  std::vector<Copy> copies;
  for (SimNode* node : nodes_) {
    if (node->state() != SimNode::State::kServing) continue;
    const auto hosted_groups = node->host()->router().hosted_groups();
    for (const auto& [group, hosted_group] : *hosted_groups) {
      const server::DataGroup* const data = hosted_group->data();
      if (data == nullptr || replica_of(*node, group) == nullptr) continue;
      for (const auto& [stored, section] : data->state().shards()) {
        if (std::ranges::find(watched, net::shard_of(stored)) == watched.end()) continue;
        copies.push_back({.node = node, .extent = extent_of(group, data->state(), stored)});
      }
    }
  }
  return copies;
}

std::map<GroupId, Index> FinalCheck::living() const {
  std::map<GroupId, Index> living;
  for (SimNode* node : nodes_) {
    if (node->state() != SimNode::State::kServing) continue;
    for (const server::Replica* each : node->host()->replicas()) {
      const bool leads = !each->halted() && each->admitting();
      if (leads && each->applied().index == each->core().commit()) {
        living[each->group()] = std::max(living[each->group()], each->applied().index);
      }
    }
  }
  return living;
}

Index FinalCheck::applied(SimNode& node, GroupId group) {
  const server::Replica* const found = replica_of(node, group);
  return found == nullptr ? Index() : found->applied().index;
}

void FinalCheck::cut_power() {
  for (SimNode* node : nodes_) {
    if (node->state() == SimNode::State::kDown) continue;
    node->power_cut({.data = Survival::kNone, .names = Survival::kNone});
  }
}

void FinalCheck::compare_states() {
  std::map<GroupId, std::pair<HostNumber, std::map<ShardKey, server::Shard>>> first;
  for (SimNode* node : nodes_) {
    const auto hosted_groups = node->host()->router().hosted_groups();
    for (const auto& [group, hosted_group] : *hosted_groups) {
      const auto& shards = hosted_group->data()->state().shards();
      const auto [at, fresh] = first.try_emplace(group, node->number(), shards);
      if (fresh || at->second.second == shards) continue;
      world_.violate(Verdict::kSafety,
                     fmt::format("group {}: nodes {} and {} have applied the same entries and came "
                                 "to different states",
                                 group.value(), at->second.first, node->number()));
    }
  }
}

void FinalCheck::check_snapshot_files() const {
  const WithoutBuggify plain;
  for (SimNode* node : nodes_) {
    const auto root = node->disk().root();
    const auto snapshot_files = root->open_directory(storage::kSnapshotFilesDirectoryName);
    const auto groups = snapshot_files ? (*snapshot_files)->list() : fail(Errc::kNotFound, "");
    for (const std::string& group : groups.value_or(std::vector<std::string>{})) {
      const auto directory = (*snapshot_files)->open_directory(group);
      const auto names =
          directory ? storage::list_snapshot_files(**directory) : fail(Errc::kNotFound, "");
      for (const std::string& name : names.value_or(std::vector<std::string>{})) {
        validate_snapshot_file(*node, storage::check_snapshot_file(**directory, name));
      }
    }
  }
}

void FinalCheck::validate_snapshot_file(const SimNode& node,
                                        const Result<storage::SnapshotFileCheck>& check) const {
  const bool newer = !check && check.error().code() == Errc::kUnsupported;
  const bool injected = corrupt_ && node.snapshot_files_corrupted();
  if (check ? check->corruption.empty() || injected : newer && injected) return;
  world_.violate(Verdict::kSafety,
                 fmt::format("node {}: {}", node.number(),
                             check ? check->corruption : check.error().describe()));
}

void FinalCheck::add_logs(ShardKey shard, const Sections& sections) {
  std::set<HostNumber> holders;
  for (const auto& [number, copies] : sections) {
    for (const auto& [node, copy] : copies) holders.insert(node);
  }
  for (const HostNumber node : holders) {
    Offset start;
    std::vector<Value> values;
    for (const auto& [number, copies] : sections) {
      const auto& [from, own] = copies.contains(node) ? copies.at(node) : copies.begin()->second;
      if (values.empty()) start = from;
      values.insert(values.end(), own.begin(), own.end());
    }
    workload_.history().shard(shard).add_log({.replica = node, .start = start}, values);
  }
}

void FinalCheck::check_all() {
  compare_states();
  const std::vector<Copy> all = copies();
  cut_power();
  check_snapshot_files();
  std::map<ShardKey, Sections> shards;
  for (const auto& [node, extent] : all) {
    auto values = read_replica_shard(node->disk(), node->plan().segments, extent);
    if (!values) {
      return world_.violate(Verdict::kSafety,
                            fmt::format("node {}: {}", node->number(), values.error().describe()));
    }
    shards[net::shard_of(extent.shard)][net::section_of(extent.shard)][node->number()] = {
        extent.start, *std::move(values)};
  }
  for (const auto& [shard, sections] : shards) add_logs(shard, sections);
  report_violations(world_, check_history(workload_.history()));
}

void FinalCheck::check_remaining() {
  const std::vector<Copy> all = copies();
  const std::map<GroupId, Index> leading = living();
  std::map<const Copy*, Index> reached;
  for (const Copy& copy : all) reached[&copy] = applied(*copy.node, copy.extent.group);
  cut_power();
  check_snapshot_files();
  std::set<ShardKey> whole;
  for (const Copy& copy : all) {
    const auto& [node, extent] = copy;
    const auto leads = leading.find(extent.group);
    // In a group with a leader, only fully caught-up replicas can be compared.
    if (leads != leading.end() && reached.at(&copy) != leads->second) continue;
    const auto values = read_replica_shard(node->disk(), node->plan().segments, extent);
    // Corruption that has not been detected yet.
    if (!values) continue;
    workload_.history()
        .shard(extent.shard)
        .add_log({.replica = node->number(), .start = extent.start}, *values);
    if (leads != leading.end()) whole.insert(extent.shard);
  }
  for (const auto& [key, shard] : workload_.history().shards()) {
    if (whole.contains(key)) {
      report_violations(world_, check_shard(key, shard));
      continue;
    }
    ++world_.faults["shard lost"];
    report_violations(world_, check_agreement(key, shard));
  }
}

}  // namespace lignum::jepsen
