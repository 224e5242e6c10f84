#pragma once

// Connects the FitnessJudge to the groups of a node and to its peers.

#include <map>
#include <optional>
#include <vector>

#include "net/peer/fitness_report.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/replica/fitness_judge.h"

namespace lignum::server {

struct HostContext;
class HostedGroup;

// Collects the facts, publishes and logs the verdict, and sends the reports.
//
// Owned by the group host. The public methods may be called from any thread; they post to the
// reactor of the metadata group. Nothing here waits for a disk or a quorum.
class FitnessMonitor {
 public:
  // `shared` must outlive this object, and have the metadata group.
  explicit FitnessMonitor(HostContext& shared);

  // See GroupHost::on_tick(). `groups` are all groups of this node.
  void on_tick(std::vector<HostedGroup*> groups);
  // See FitnessJudge.
  void on_report(net::FitnessReport report);
  void on_greeting(NodeId node);
  void on_timeout(NodeId node);
  void on_gone(NodeId node);

 private:
  struct GroupFacts {
    std::optional<net::Unfit> fault{};
    std::optional<Term> leads{};
    bool restoring = false;
    friend bool operator==(const GroupFacts&, const GroupFacts&) = default;
  };

  // Called on the reactor of `group`.
  void examine(HostedGroup& group);
  void renew_lease();
  [[nodiscard]] LocalFacts facts() const;
  // Posts renew(), unless that is pending.
  void renew_soon();
  // Renews the verdict. Sends reports if they are due, or if the reasons have changed.
  void renew();

  HostContext& shared_;
  Env& env_;
  FitnessJudge judge_;
  std::map<GroupId, GroupFacts> groups_;
  std::vector<Duration> delays_;
  std::vector<Duration> flushes_;
  std::vector<net::UnfitReason> logged_;
  bool renewal_posted_ = false;
  bool reports_due_ = false;
};

}  // namespace lignum::server
