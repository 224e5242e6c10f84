#pragma once

// Searches the offloaded records of a data group (docs/design/0057-tiering.md).
//
// A job goes through the bundles in the order of time, for all its shards together. The lists may
// rule out a sublist or a bundle by its times and levels. Otherwise the sidecar tells whether the
// bundle is needed. A search thread never waits for the store: the job ends at the first object
// that is not in memory, and names the objects to download.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/tier_store.h"
#include "server/group/requests.h"
#include "server/group/tier_cache.h"
#include "server/state/shard/shard_state.h"
#include "server/state/shard/tier_table.h"
#include "storage/log/log_reader.h"

namespace lignum::server {

// One job. Used by one thread at a time.
class TierSearch {
 public:
  // A job searches up to this many bundles or sidecars, and then looks at as many for prefetching.
  static constexpr std::size_t kWindow = 16;
  // Limit for the bundles among wanted().
  static constexpr std::size_t kPrefetchedBundlesMax = 4;

  // Returns an object if it is in memory, and otherwise null.
  using Find = CopyableFunction<TierObjectPtr(const TierObjectRef&)>;

  // All records of `parts` must be offloaded. `state` is used only during the call. The reader is
  // not expected to go on to records that were appended at or after `until`.
  TierSearch(const ShardState& state, std::span<const SearchRequest::Part> parts,
             const storage::SearchOptions& options, WallTime until);

  // Like a storage::SearchPlan. A shard whose records are lost, or whose Part::after is wrong, is
  // left to a plain read. A result may pass SearchedShard::below by records that do not match.
  [[nodiscard]] std::vector<storage::SearchResult> run(const Find& find,
                                                       storage::BatchCollector* collector);

  // Returns the object for lack of which run() has achieved nothing. The caller downloads it, and
  // calls run() again. That happens at most three times if the object is still in memory.
  [[nodiscard]] std::optional<TierObjectRef> take_awaited();
  // The objects that the next jobs will need, the most urgent one first.
  [[nodiscard]] std::vector<TierObjectRef> wanted() const { return wanted_; }

 private:
  // `shard.from` advances, and `after` is cleared once it has been compared.
  struct Cursor : SearchRequest::Part {
    // The shard's last offloaded batch, and an upper bound for the event times up to it.
    storage::SearchResult::Last offloaded;
    TimeMs latest = 0;
    storage::SearchResult result{.postponed = true};

    [[nodiscard]] bool is_open() const { return result.postponed && shard.from < shard.below; }
  };
  using Cursors = std::vector<Cursor*>;
  enum class Phase : std::uint8_t { kSearching, kLookingAhead, kDone };

  // Passes the cursors over a sublist or a bundle, as far as its entry in the list allows. Returns
  // those that need its content.
  [[nodiscard]] Cursors enter(const schema::BundleRecord& record);
  [[nodiscard]] bool needs(Cursor& cursor, const schema::BundleRecord& record);
  void visit_sublist(const SublistPtr& sublist, const Find& find);
  void visit_bundle(const BundleRecordPtr& bundle, const Find& find);
  void search(const TierObject& object, const schema::BundleRecord& record, Cursors cursors);
  void want(const TierObjectRef& object);
  void advance(Cursor& cursor, const storage::SearchResult::Last& last);
  // Leaves the shard to a plain read unless `before` is the time that its reader knows.
  void compare(Cursor& cursor, std::optional<WallTime> before);
  void give_up(Cursor& cursor);

  std::vector<SublistPtr> sublists_;
  const storage::SearchOptions options_;
  const WallTime until_;
  std::vector<Cursor> cursors_;
  // True once a shard has advanced, or has been left to a plain read.
  bool has_result_ = false;
  std::optional<TierObjectRef> awaited_;
  // The bundle at which the last run() stopped without a result.
  BundleRecordPtr resume_at_;

  // The state of one run().
  storage::BatchCollector* collector_ = nullptr;
  Phase phase_ = Phase::kSearching;
  std::size_t searched_ = 0;
  std::size_t looked_at_ = 0;
  std::vector<TierObjectRef> wanted_;
};

}  // namespace lignum::server
