#pragma once

// Exchanges the messages of size-based retention. A size limit applies to a whole stream, whose
// shards may be led by different nodes. So the metadata leader (the leader of the Raft group that
// stores the cluster metadata) adds up the sizes and decides what each shard deletes.

#include <optional>

#include "net/peer/peer_message.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/group/size_retention_state.h"
#include "server/replica/replica.h"
#include "server/state/meta/stream_size_retention.h"

namespace lignum::server {

// Reports local shard sizes to the metadata leader and receives the trim points for size-based
// retention.
//
// The metadata leader decides for all nodes (server/state/meta/stream_size_retention.h), so
// size-based retention pauses while there is no such leader. Owned by MetaGroup; called on its
// reactor.
class SizeRetentionMessenger {
 public:
  static constexpr Duration kTick = 500 * kMillisecond;

  // All references must outlive this object.
  SizeRetentionMessenger(const Replica& replica, SizeRetentionState& sizes, Env& env)
      : replica_(replica), sizes_(sizes), env_(env) {}

  // Reports the sizes and, on the metadata leader, decides the trim points. `limit_of` returns the
  // size limit of a stream. Returns when it must be called next.
  MonotonicTime on_timer(const Now& now, const StreamSizeRetention::LimitOf& limit_of);
  // Handles the shard sizes that another node reports to the metadata leader.
  void receive(const net::SizeReport& report);
  // Handles the metadata leader's trim points.
  void receive(const net::TrimPoints& cuts);

 private:
  void report_to(const ReplicaId& leader, const Now& now);
  void decide(const Now& now, const StreamSizeRetention::LimitOf& limit_of);

  const Replica& replica_;
  SizeRetentionState& sizes_;
  Env& env_;
  StreamSizeRetention limits_;
  MonotonicTime next_;
  // The leader that got the last report. The decisions of others are ignored.
  std::optional<ReplicaId> leader_;
};

}  // namespace lignum::server
