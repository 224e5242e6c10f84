#pragma once

// The entries that a leader sends to followers: from memory, or read from the log by CatchUpReader.
//
// The core is the Raft state machine, which performs no I/O and asks its replica for these entries.
// An entry is staged once it has been handed to the log, even if it is not flushed yet.

#include <cstddef>
#include <deque>
#include <memory>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/output.h"
#include "server/base/env.h"
#include "storage/log/raft_log.h"

namespace lignum::server {

// The newest entries of a replica's log, in memory, so that followers can be served without reading
// the disk. It has all entries that are not applied yet, and as many applied ones as fit the limit.
//
// Part of a replica; called on its reactor. The entries are consecutive and end with the last
// staged entry. Payloads are shared with the log's own cache. The core bounds the entries that are
// not applied (uncommitted_bytes_max and the window of a leader).
class RecentEntries {
 public:
  struct Item {
    Entry entry;
    // The running hash over the group's entries up to and including this one, used to compare logs.
    Hash128 chain;
  };

  [[nodiscard]] bool empty() const { return items_.empty(); }
  // Index of the first entry. Precondition: !empty().
  [[nodiscard]] Index first() const { return items_.front().entry.header.index; }
  // Returns null if the entry is not here. The pointer is valid until the next change.
  [[nodiscard]] const Item* find(Index index) const;
  // Returns entries from `from` to at most `to`: as many as fit `bytes_max`, but at least one.
  // Precondition: `from` is here.
  [[nodiscard]] std::vector<Entry> copy(Index from, Index to, std::size_t bytes_max) const;

  // Adds the next entry. CHECKs that it follows the last one, unless this is empty.
  void append(const Entry& entry, const Hash128& chain);
  void truncate_after(Index last_kept);
  void clear();
  // All entries up to `applied` are applied. Removes the oldest of them until the rest takes at
  // most `bytes_max`, counted as in entry_weight().
  void release(Index applied, std::size_t bytes_max);

 private:
  void pop_front();

  std::deque<Item> items_;
  // Number and bytes of the applied items, which are at the front.
  std::size_t applied_ = 0;
  std::size_t applied_bytes_ = 0;
};

// Returns the bytes that an entry counts towards the message size limit.
[[nodiscard]] std::size_t entry_weight(const Entry& entry);
// Removes entries from the end until the rest fits `bytes_max` or only one is left.
void trim_to(std::vector<Entry>& entries, std::size_t bytes_max);

// Fetches old entries for followers, from memory if possible, otherwise from the log on disk.
//
// Part of a replica; called on its reactor. The core requests one range per follower at a time
// (raft::Fetch), so the number of reads is bounded by the number of members. A fetch waits for
// retry() if its entries are not in the log yet, the read pool's queue is full, or there are no
// free file descriptors.
class CatchUpReader {
 public:
  // Receives the result of each fetch(), once, possibly during fetch(): entries, kTrimmed if the
  // log no longer has the first one, or the error of a corrupt log.
  using Supply = CopyableFunction<void(const raft::Fetch&, Result<std::vector<Entry>>)>;

  // References must outlive this object.
  CatchUpReader(Env& env, const storage::RaftLog& log, const RecentEntries& recent, Supply supply);

  // Starts to get the requested entries. The result goes to `supply`.
  void fetch(const raft::Fetch& fetch);
  // Tries the waiting fetches again.
  void retry();
  // True if a read is running, or waits because the disk cannot take it now.
  [[nodiscard]] bool reading() const;

 private:
  void read(const raft::Fetch& fetch);

  Env& env_;
  const storage::RaftLog& log_;
  const RecentEntries& recent_;
  Supply supply_;
  std::vector<raft::Fetch> waiting_;
  std::size_t reads_ = 0;
  Lifetime lifetime_;
};

}  // namespace lignum::server
