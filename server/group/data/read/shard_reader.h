#pragma once

// Reads batches of a data group's shards from the log, the compacted log or the tier.
//
// A shard's bounds are its first retained offset and its watermark, the first uncommitted offset.
// ShardStore knows them, and where each record is.

#include <cstddef>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/env.h"
#include "server/base/tier_store.h"
#include "server/group/data/read/long_polls.h"
#include "server/group/data/read/shard_searcher.h"
#include "server/group/data/read/shard_store.h"
#include "server/group/data/read/tier_reader.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/replica/replica.h"
#include "storage/format/offset_set.h"
#include "storage/log/footer_set.h"
#include "storage/log/log_reader.h"
#include "storage/log/read_plan.h"

namespace lignum::server {

// Serves only applied entries (invariant C3), from memory or, on a thread pool, from disk. It
// passes a read at the watermark to LongPolls, and one with a filter to the ShardSearcher.
//
// Owned by a DataGroup; called on its reactor.
class ShardReader {
 public:
  // A replica returns records of a compacted stream only if it was up to date this recently.
  // Otherwise it might return values whose tombstones the other replicas have already removed.
  static constexpr Duration kCompactedStalenessMax = kSecond;

  // The referenced objects must outlive the reader.
  ShardReader(const LongPolls::Deps& deps, ShardSearcher& searcher);

  // Reads batches from offset `request.from` on, and passes them to `reply`, now or later. For a
  // linearizable request, call read_when_confirmed() instead. `from` and `after` below are fields
  // of the request. The errors are:
  //   kOtherHistory      the record before `from` was not appended at `after`: the log was rolled
  //                      back since the reader's last read
  //   kTrimmed           `from` is below the shard's bounds, which are returned
  //   kOffsetOutOfRange  `from` is above the bounds, which are returned
  //   kSkew              the requested closed time is later than closed_time_request_max()
  //   kNotLeader         the section is sealed, and `from` belongs to the next one
  //   kUnavailable       this group does not serve the shard, or offloaded records cannot be read
  //   kHalted            a closed time was requested, but the group accepts no more entries
  //   kCorrupt, kIo      the first record cannot be read; the reader may continue at
  //                      Refusal::readable_from
  // If a later record fails its checksum, the reply ends before it. Corruption halts this replica
  // (it accepts no more entries), but its other records are still served. Erased records are
  // returned as placeholders, and searches do not see them (invariant E1). Compacted
  // batches may have gaps between and within them. A read of a
  // compacted stream may need `request.confirm_by`, and then also fails like read_when_confirmed().
  void read(const ReadRequest& request, Reply<ReadOutcome> reply) {
    polls_.pace(request, std::move(reply));
  }
  // Waits until this replica has applied everything committed before the call, then reads.
  void read_when_confirmed(ReadRequest request, Reply<ReadOutcome> reply);

  [[nodiscard]] LongPolls& polls() { return polls_; }
  [[nodiscard]] const LongPolls& polls() const { return polls_; }

 private:
  // Implements read() without pacing, with the footers that earlier attempts have loaded.
  void try_read(const ReadRequest& request, Reply<ReadOutcome> reply, storage::FooterSet footers);
  // Continues try_read() once the reader's position has been compared with the log.
  void serve(const ReadRequest& request, const ShardBounds& bounds, Reply<ReadOutcome> reply);
  // Looks up the record before `from` in the tier, and repeats the read if it is the right one.
  void compare_offloaded(const ReadRequest& request, const ShardBounds& bounds,
                         Reply<ReadOutcome> reply);
  void fetch(const ReadRequest& request, const ShardBounds& bounds, Reply<ReadOutcome> reply);
  // Reads on Pool::kRead: from `bundle`, or from the log if that is null. `plan` is an unused plan
  // for `options`, or null.
  void fetch_cold(const ReadRequest& request, const ShardBounds& bounds,
                  storage::ShardReadOptions options, std::unique_ptr<storage::ReadPlan> plan,
                  TierObjectPtr bundle, Reply<ReadOutcome> reply);
  // Reads from the one bundle that has `request.from`. Downloads it if `object` is null.
  void fetch_offloaded(const ReadRequest& request, const TierReader::Bundle& bundle,
                       TierObjectPtr object, Reply<ReadOutcome> reply);
  void fetch_compacted(const ReadRequest& request, const ShardBounds& bounds,
                       Reply<ReadOutcome> reply);
  // True if the replica must confirm that it is up to date before it returns records.
  [[nodiscard]] bool may_be_too_stale(const ReadRequest& request, const ShardBounds& bounds) const;
  void fetch_matches(ReadRequest request, Reply<ReadOutcome> reply);
  // The result of a plain read.
  struct Fetched {
    Result<std::vector<Entry>> entries;
    std::optional<storage::ReadError> error;
    // Compacted records only: the last batch that was examined.
    std::optional<storage::SearchResult::Last> last;
    // Bytes of memory that were reserved for the request before the read.
    std::size_t reserved = 0;
  };
  // Runs the plan and checks for missing entries. May be called on any thread.
  [[nodiscard]] static Fetched run(storage::ReadPlan& plan, const ReadRequest& request,
                                   Offset below);
  // Replaces erased records by placeholders. If that fails, the result ends before their batch. May
  // be called on any thread.
  static void hide_erased(const OffsetSet& erased, Fetched& fetched);
  // `planned` are the bounds with which the read was planned.
  void finish(const ReadRequest& request, const ShardBounds& planned, Fetched fetched,
              Reply<ReadOutcome> reply);
  // Grows the request's grant (its memory reservation) to cover the fetched batches, of which
  // `fetched.reserved` bytes are already covered. Drops trailing batches if
  // necessary. Fails with kOverloaded if none is left.
  [[nodiscard]] static Result<void> charge(const ReadRequest& request, Fetched& fetched);
  // If an entry is missing in the result, removes the entries after the gap.
  static void check_for_holes(const ReadRequest& request, Offset below, Fetched& fetched);

  Replica& replica_;
  Env& env_;
  const Router& router_;
  ShardStore& store_;
  ShardSearcher& searcher_;
  LongPolls polls_;
  // The applied state has everything that was committed before this time.
  MonotonicTime current_at_ = MonotonicTime::min();
  Lifetime lifetime_;
};

}  // namespace lignum::server
