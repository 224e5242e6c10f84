#pragma once

// Lets a node search one shard on several cores. One read is served by one thread, so the client
// divides the shard at the offsets that the node suggests, and sends reads for the later ranges
// while it waits for the current one. Their replies are kept until the shard (tail_shard.h) reaches
// them, and are then handled as if they had just arrived. Order, gaps and cursors are therefore
// those of a sequential read.

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <span>

#include "net/client/tail/tail_cursor.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net {

// Owned by a TailShard; does no I/O. It never reports an error: a read that has failed is left to
// the shard, which repeats it when it gets there.
//
// The *window* limits the reads in flight. Each fast reply of the shard widens it, a slow one
// halves it and an error closes it. Reads that compete for the node's cores could otherwise all
// miss their deadline, although each alone would not.
class TailReadAhead {
 public:
  struct Options {
    // Limit for the replies that are kept or expected.
    std::size_t bytes_max = 0;
    // The least size to expect of a reply.
    std::size_t reply_bytes = 0;
    // The initial and the largest size of the window.
    std::size_t window_first = 0;
    std::size_t window_max = 0;
    // Nothing is read from this offset on, nor from this append time on.
    Offset end;
    std::optional<WallTime> until = std::nullopt;
  };

  // A read that begins ahead of the shard.
  struct Read {
    std::optional<WallTime> after;
    // Set while it is in flight.
    std::optional<std::uint64_t> token = std::nullopt;
    MonotonicTime sent{};
    // Set once it has succeeded.
    std::optional<wire::ReadReply> reply = std::nullopt;
    Payload payload = {};
  };

  TailReadAhead(std::span<const TailPosition> splits, const Options& options);

  // Returns where a read that begins at `from` should stop.
  [[nodiscard]] std::optional<Offset> stop_for(Offset from) const;
  // Returns the start of the next read to send, and marks it as in flight with `token`. `fetched`
  // is the offset that the shard has reached.
  [[nodiscard]] std::optional<TailPosition> start_read(Offset fetched, std::uint64_t token,
                                                       MonotonicTime now);
  // Ignores tokens of reads that are no longer awaited.
  void on_reply(std::uint64_t token, const CallResult& result, MonotonicTime now);
  // Adapts to the result of any read of the shard. on_reply() does that itself.
  void adapt(const CallResult& result, Duration latency);
  // Removes the reads up to the position that the shard has reached. Returns the one that begins
  // there, if it is in flight or has succeeded.
  [[nodiscard]] std::optional<Read> take(const TailPosition& fetched);

  // The memory of the replies that are kept.
  [[nodiscard]] std::size_t bytes() const { return bytes_; }

 private:
  void add(const TailPosition& from);

  const Options options_;
  // By their first offset.
  std::map<Offset, Read> reads_;
  std::size_t bytes_ = 0;
  std::size_t in_flight_ = 0;
  std::size_t window_ = options_.window_first;
  // The size of counts cannot be limited in advance, so it is estimated from the last reply.
  std::size_t reply_bytes_ = options_.reply_bytes;
};

}  // namespace lignum::net
