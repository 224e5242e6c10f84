#include "server/replica/catch_up_reader.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <utility>
#include <vector>

#include "raft/base/buggify.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/options.h"
#include "raft/output.h"
#include "server/base/env.h"
#include "storage/log/raft_log.h"
#include "storage/log/read_plan.h"

namespace lignum::server {

std::size_t entry_weight(const Entry& entry) {
  return entry.payload.size() + raft::kEntryOverheadBytes;
}

void trim_to(std::vector<Entry>& entries, std::size_t bytes_max) {
  std::size_t bytes = 0;
  std::size_t fit = 0;
  for (const Entry& entry : entries) {
    bytes += entry_weight(entry);
    if (bytes > bytes_max && fit > 0) break;
    ++fit;
  }
  entries.resize(fit);
}

const RecentEntries::Item* RecentEntries::find(Index index) const {
  if (items_.empty() || index < first()) return nullptr;
  const std::uint64_t at = index - first();
  return at < items_.size() ? &items_[at] : nullptr;
}

std::vector<Entry> RecentEntries::copy(Index from, Index to, std::size_t bytes_max) const {
  std::vector<Entry> entries;
  std::size_t bytes = 0;
  for (const Item* item = find(from); item != nullptr; item = find(from)) {
    bytes += entry_weight(item->entry);
    if (from > to || (bytes > bytes_max && !entries.empty())) break;
    entries.push_back(item->entry);
    from = from.next();
  }
  return entries;
}

void RecentEntries::append(const Entry& entry, const Hash128& chain) {
  CHECK(items_.empty() || entry.header.index == items_.back().entry.header.index.next());
  items_.push_back({.entry = entry, .chain = chain});
}

void RecentEntries::truncate_after(Index last_kept) {
  while (!items_.empty() && items_.back().entry.header.index > last_kept) {
    // Applied entries are committed and never truncated.
    CHECK(items_.size() > applied_);
    items_.pop_back();
  }
}

void RecentEntries::clear() {
  items_.clear();
  applied_ = 0;
  applied_bytes_ = 0;
}

void RecentEntries::release(Index applied, std::size_t bytes_max) {
  while (applied_ < items_.size() && items_[applied_].entry.header.index <= applied) {
    applied_bytes_ += entry_weight(items_[applied_].entry);
    ++applied_;
  }
  while (applied_bytes_ > bytes_max) pop_front();
}

void RecentEntries::pop_front() {
  CHECK(applied_ > 0);
  applied_bytes_ -= entry_weight(items_.front().entry);
  --applied_;
  items_.pop_front();
}

CatchUpReader::CatchUpReader(Env& env, const storage::RaftLog& log, const RecentEntries& recent,
                             Supply supply)
    : env_(env), log_(log), recent_(recent), supply_(std::move(supply)) {}

void CatchUpReader::fetch(const raft::Fetch& fetch) {
  if (buggify(Buggify::kServerFetchWaits)) {
    waiting_.push_back(fetch);
    return;
  }
  if (recent_.find(fetch.first) != nullptr) {
    return supply_(fetch, recent_.copy(fetch.first, fetch.last, fetch.bytes_max));
  }
  if (fetch.first < log_.first_index()) {
    return supply_(fetch, fail(Errc::kTrimmed, fmt::format("the log begins at entry {}",
                                                           log_.first_index().value())));
  }
  if (fetch.first > log_.last().index) {
    waiting_.push_back(fetch);
    return;
  }
  read(fetch);
}

void CatchUpReader::read(const raft::Fetch& fetch) {
  // Entries that are in memory may not be on disk yet.
  Index to = std::min(fetch.last, log_.last().index);
  if (!recent_.empty()) to = std::min(to, Index(recent_.first().value() - 1));
  std::shared_ptr<storage::ReadPlan> plan = log_.read(fetch.first, to, fetch.bytes_max);
  ++reads_;
  using Entries = Result<std::vector<Entry>>;
  env_.run<Entries>(
      Pool::kRead, [plan = std::move(plan)] { return plan->run(); },
      lifetime_.guard([this, fetch](Result<Entries> entries) {
        --reads_;
        if (!entries || (!*entries && is_shortage(entries->error()))) {
          waiting_.push_back(fetch);
          return;
        }
        if (*entries) trim_to(**entries, fetch.bytes_max);
        supply_(fetch, std::move(*entries));
      }));
}

bool CatchUpReader::reading() const {
  return reads_ > 0 || std::ranges::any_of(waiting_, [this](const raft::Fetch& each) {
           return each.first <= log_.last().index;
         });
}

void CatchUpReader::retry() {
  for (const raft::Fetch& each : std::exchange(waiting_, {})) fetch(each);
}

}  // namespace lignum::server
