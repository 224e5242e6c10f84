#pragma once

// Streams for the tests of IncrementalMembership. A stream's name is its id.

#include <algorithm>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "net/proto/commands.pb.h"
#include "net/routing/routing_table.h"
#include "raft/base/types.h"
#include "server/consumers/incremental_membership.h"

namespace lignum::server {

class FakeStreams {
 public:
  FakeStreams() { publish(); }

  // Creates a stream, or changes its number of shards. 0 deletes it.
  void set(std::uint64_t id, std::uint32_t shards) {
    streams_[StreamId(id)] = {.id = StreamId(id),
                              .name = std::to_string(id),
                              .shards = std::vector<GroupId>(shards, GroupId(1))};
    if (shards == 0) streams_.erase(StreamId(id));
    next_ = std::max(next_, id + 1);
    publish();
  }
  [[nodiscard]] const std::map<StreamId, net::StreamRoute>& all() const { return streams_; }
  [[nodiscard]] std::uint64_t next_id() const { return next_; }

  // Any pattern matches all streams.
  [[nodiscard]] SubscriptionMatcher matcher() const {
    return {
        .table = table_, .match = [table = table_](const schema::StreamSubscription& wanted) {
          std::vector<StreamId> ids;
          for (const net::StreamRoute* const stream : table->streams()) {
            if (!wanted.pattern().empty() || std::ranges::count(wanted.names(), stream->name) > 0)
              ids.push_back(stream->id);
          }
          return ids;
        }};
  }

 private:
  void publish() {
    auto table =
        std::make_shared<net::RoutingTable>(Epoch(++epoch_), std::vector{GroupId(1)}, streams_);
    table->set_next_stream(StreamId(next_));
    table_ = table;
  }

  std::map<StreamId, net::StreamRoute> streams_;
  std::uint64_t next_ = 1;
  std::uint64_t epoch_ = 0;
  std::shared_ptr<const net::RoutingTable> table_;
};

}  // namespace lignum::server
