#include "jepsen/sim/nemesis/quorum_loss.h"

#include <algorithm>
#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include <fmt/format.h>
#include "jepsen/sim/env/sim_disk.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "raft/quorum_loss_recovery.h"
#include "server/base/env.h"
#include "server/group/host/offline_quorum_recovery.h"
#include "server/group/host/quorum_recovery_report.h"

namespace lignum::jepsen {

namespace {

// Attempts of one step on one node. The last attempt is not interrupted.
constexpr int kAttemptsMax = 4;
constexpr std::uint64_t kRecoveryCallsMax = 60;

using Work = CopyableFunction<Result<void>(server::OfflineQuorumRecovery&)>;

class Recovery {
 public:
  Recovery(World& world, const std::vector<SimNode*>& survivors, Random& random)
      : world_(world), survivors_(survivors), random_(random) {}

  Result<void> run() {
    std::string summary;
    for (SimNode* node : survivors_) {
      std::string lines;
      TRY(work_on(*node, [&lines](server::OfflineQuorumRecovery& offline) -> Result<void> {
        lines.clear();
        for (const server::GroupSurvivor& each : offline.survivors()) {
          lines += server::print_survivor(each) + "\n";
        }
        return {};
      }));
      summary += lines;
    }
    TRY_ASSIGN(read, server::parse_survivors(summary, "facts"));
    std::map<GroupId, std::vector<raft::Survivor>> groups;
    for (const server::GroupSurvivor& each : read) groups[each.group].push_back(each.survivor);
    for (const auto& [group, known] : groups) TRY(recover(group, known));
    return {};
  }

 private:
  // Runs `work` on the node's data directory, and repeats it if the power fails meanwhile.
  Result<void> work_on(SimNode& node, const Work& work) {
    for (int attempt = 1;; ++attempt) {
      SimDisk& disk = node.disk();
      disk.restart();
      if (attempt < kAttemptsMax && random_.chance(1, 3)) {
        disk.crash_at(disk.operations() + 1 + random_.below(kRecoveryCallsMax));
      }
      Result<void> done = open_and(node, work);
      const bool died = disk.crashed();
      disk.restart();
      // Sometimes cut the power after success too: the result must not depend on the page cache.
      if (died || random_.chance(1, 2)) node.power_cut({});
      if (!died) return done;
    }
  }

  static Result<void> open_and(SimNode& node, const Work& work) {
    const auto root = node.disk().root();
    TRY_ASSIGN(offline,
               server::OfflineQuorumRecovery::open(
                   {.root = *root,
                    .store = node.store(),
                    .reset_store = [&node]() -> Result<void> {
                      node.lose_state_store();
                      return {};
                    },
                    .segments = node.plan().segments,
                    .now = node.clocks(),
                    .report = [&node](server::Severity severity,
                                      const std::string& text) { node.report(severity, text); }}));
    return work(*offline);
  }

  Result<void> recover(GroupId group, const std::vector<raft::Survivor>& known) {
    TRY_ASSIGN(plan, raft::plan_recovery(known));
    if (plan.may_lose_acknowledged || known.size() != survivors_.size()) {
      return fail(Errc::kInternal, "nothing can be lost, and the plan says otherwise:\n" +
                                       server::print_plan(group, plan, known));
    }
    // The seed's part comes first.
    std::vector<raft::Survivor> order = known;
    std::ranges::partition(order,
                           [&](const raft::Survivor& each) { return each.self == plan.seed; });
    for (const raft::Survivor& each : order) {
      SimNode& node = **std::ranges::find(survivors_, each.self, &SimNode::self);
      TRY(work_on(node, [&](server::OfflineQuorumRecovery& offline) -> Result<void> {
        TRY(offline.recover({.group = group, .survivor = each}, plan));
        return {};
      }));
      world_.trace_event(TraceKind::kFault, node.number(), group.value(), plan.entry.index.value(),
                         [&] { return fmt::format("group {} is recovered here", group.value()); });
    }
    return {};
  }

  World& world_;
  const std::vector<SimNode*>& survivors_;
  Random& random_;
};

}  // namespace

bool recover_from_lost_quorum(World& world, const std::vector<SimNode*>& survivors,
                              Random& random) {
  if (!std::ranges::all_of(survivors, &SimNode::has_data)) return false;
  if (const auto done = Recovery(world, survivors, random).run(); !done) {
    world.violate(Verdict::kSafety,
                  "the survivors of a lost quorum are not recovered: " + done.error().describe());
  }
  return true;
}

}  // namespace lignum::jepsen
