#pragma once

#include <cstdint>
#include <optional>

#include "net/peer/peer_message.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/group/stream_sizes.h"
#include "server/replica/replica.h"
#include "server/state/meta/stream_limits.h"

namespace lignum::server {

// Brings the sizes of this node's shards to the leader of group 0, and its decisions back.
//
// Owned by the meta group, called on its lane. The leader of group 0 decides for all nodes
// (server/state/meta/stream_limits.h). Without a leader, no record is deleted because of a size.
class SizeReporter {
 public:
  static constexpr std::int64_t kTickUs = 500'000;

  // All references must outlive the keeper.
  SizeReporter(const Replica& replica, StreamSizes& sizes, Env& env)
      : replica_(replica), sizes_(sizes), env_(env) {}

  // Returns when it must be called next, in monotonic microseconds.
  std::int64_t on_timer(const Now& now, const StreamLimits::LimitOf& limit_of);
  void receive(const net::SizeReport& report);
  void receive(const net::SizeCuts& cuts);

 private:
  void report_to(const ReplicaId& leader, const Now& now);
  void decide(const Now& now, const StreamLimits::LimitOf& limit_of);

  const Replica& replica_;
  StreamSizes& sizes_;
  Env& env_;
  StreamLimits limits_;
  std::int64_t next_ = 0;
  // The leader that got the last report. The decisions of others are ignored.
  std::optional<ReplicaId> leader_;
};

}  // namespace lignum::server
