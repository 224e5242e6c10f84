#pragma once

// Requests the bounds of the shards of a tail, and decides what becomes of a shard that has none
// because it is deleted or unavailable (docs/design/0058-availability.md).

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/start_positions.h"
#include "net/client/tail/tail_cursor.h"
#include "net/client/tail/tail_merge.h"
#include "net/client/tail/tail_scan.h"
#include "net/client/tail/tail_shard.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/time.h"

namespace lignum::net {

// True if the tail may leave out unavailable shards (TailOptions::missing_shards).
[[nodiscard]] bool is_partial(const TailOptions& tail);
// False for the errors that fail a partial read too, such as a lack of permission or of budget.
[[nodiscard]] bool is_shard_outage(const Error& error);
// The error for a lack of shards. It suggests a partial read if the caller offers one.
[[nodiscard]] Error outage_error(const TailOptions& tail, Errc code, std::string why);

// Owned by TailReader; does no I/O. It works in *rounds*, each of which requests the bounds of the
// shards and their offsets at one start. When a round is complete, every shard has bounds or is
// skipped. Replies to an earlier round are ignored, so that bounds() never mixes two starts.
//
//     idle --begin()--> in a round --last reply--> idle
//     idle --await_lookup(), or a shard of a round is not found--> waiting --on_lookup()--> idle
class TailLocator {
 public:
  struct Round {
    // Sends one request per group instead of one per shard.
    bool bulk = false;
    // Also asks where a search may read ahead (tail_read_ahead.h).
    bool with_splits = false;
    // If set, locates the window of this search instead of the start of the tail.
    const LastRecordsSearch* last = nullptr;
    // If set, the shards that it covers keep their bounds.
    const TailScan* scan = nullptr;
  };
  enum class Progress : std::uint8_t { kPending, kComplete, kAwaitsLookup };

  // The references must outlive this object.
  TailLocator(const TailOptions& tail, Duration request_timeout, const TailShards& shards,
              const StartPositions& start)
      : tail_(tail),
        request_timeout_(request_timeout),
        shards_(shards),
        start_(start),
        ends_confirmed_(!tail.follow) {}

  // Begins a round, whose pointers must stay valid until it ends. The tokens of its requests are
  // below TailResolver::kToken. It is complete at once if no shard needs a request.
  [[nodiscard]] Progress begin(const Round& round, MonotonicTime now,
                               std::vector<TailRequest>& requests);
  // May append further requests. An error must end the tail.
  [[nodiscard]] Result<Progress> on_reply(std::uint64_t token, const CallResult& result,
                                          MonotonicTime now, std::vector<TailRequest>& requests);
  // Sets the bounds of a shard, and calls TailOptions::on_trimmed if its start has been deleted.
  void take_offsets(std::size_t shard, const wire::OffsetsReply& reply);
  // Makes the leaders confirm the ends in later rounds. Returns false if they already do.
  [[nodiscard]] bool confirm_ends() { return !std::exchange(ends_confirmed_, true); }

  // While the locator waits, the owner looks up the names. It then calls on_lookup() and begins
  // another round. on_lookup() fails if a shard that was not found has not been skipped since.
  void await_lookup() { awaits_lookup_ = true; }
  [[nodiscard]] bool awaits_lookup() const { return awaits_lookup_; }
  [[nodiscard]] Result<void> on_lookup();

  // Skipped shards are not read: those of deleted streams, and those that a partial read leaves
  // out. leave_out() also reports the shard as missing. It requires is_partial().
  void skip(const TailShard& shard) { skipped_.insert(shard.index()); }
  void leave_out(const TailShard& shard);
  [[nodiscard]] const std::set<std::size_t>& skipped() const { return skipped_; }

  // The results of the last round, by shard index. Not every shard has splits.
  [[nodiscard]] const std::vector<TailBounds>& bounds() const { return bounds_; }
  [[nodiscard]] const auto& splits() const { return splits_; }

 private:
  // One request for offsets. Unless it is a bulk request, it has a single shard.
  struct Request {
    std::vector<std::uint32_t> shards;
    bool bulk = false;
  };

  void send(Request sent, MonotonicTime now, std::vector<TailRequest>& requests);
  // True if the shard's leader must confirm that the end is current.
  [[nodiscard]] bool confirms_end(std::size_t shard) const;
  // Leaves out the shards whose offsets are unavailable, or else fails and names them.
  [[nodiscard]] Result<Progress> on_unavailable(const std::vector<std::uint32_t>& shards,
                                                const Error& cause);
  [[nodiscard]] Progress progress() const {
    return in_flight_.empty() ? Progress::kComplete : Progress::kPending;
  }

  const TailOptions& tail_;
  const Duration request_timeout_;
  const TailShards& shards_;
  const StartPositions& start_;
  Round round_;
  // By token.
  std::map<std::uint64_t, Request> in_flight_;
  std::uint32_t next_token_ = 0;
  std::vector<TailBounds> bounds_;
  std::map<std::size_t, std::vector<TailPosition>> splits_;
  // True if the leaders confirm the ends. Then a position above the end is an error, and a tail may
  // end there. A following tail eventually sees records that a new leader does not yet know to be
  // committed; other tails would end before them.
  bool ends_confirmed_;
  // Shards of halted groups without another leader. Their ends cannot be confirmed, and they
  // receive no more records.
  std::set<std::size_t> halted_;
  std::set<std::size_t> skipped_;
  bool awaits_lookup_ = false;
  // A shard whose offsets were not found, while the names are looked up again to learn why.
  std::optional<std::pair<std::size_t, Error>> missing_;
};

}  // namespace lignum::net
