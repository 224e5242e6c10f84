#include "server/search/index_search.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "raft/base/types.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/file_head.h"
#include "storage/columns/search/column_search.h"
#include "storage/columns/search/record_counts.h"
#include "storage/format/compression.h"
#include "storage/format/decoded_record.h"
#include "storage/log/log_search.h"
#include "storage/query/count_types.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/query.h"

namespace lignum::server {

namespace {

// A search reads the batches if the columns leave more than half of the records undecided. That is
// no slower, and a slow pattern can then end its time slice after any batch. A filter reads plain
// batches sooner, because it needs only one match in each, and has to read such batches anyway.
constexpr std::uint64_t kCountUndecidedDivisor = 2;
constexpr std::uint64_t kFindUndecidedDivisor = 8;

}  // namespace

std::unique_ptr<columns::ColumnSearch> IdleSearches::take(const columns::ColumnReader& index) {
  const auto found = std::ranges::find_if(
      searches_, [&index](const auto& search) { return &search->reader() == &index; });
  if (found == searches_.end()) return nullptr;
  std::unique_ptr<columns::ColumnSearch> search = std::move(*found);
  searches_.erase(found);
  return search;
}

void IdleSearches::put(std::unique_ptr<columns::ColumnSearch> search) {
  using Limits = storage::OpenSearchIndexes;
  search->restart({});
  std::size_t bytes = search->retained_bytes();
  for (const auto& kept : searches_) bytes += kept->retained_bytes();
  if (searches_.size() < Limits::kIndexesMax && bytes <= Limits::kBytesMax && memory_(bytes)) {
    searches_.push_back(std::move(search));
  }
}

bool IndexSearch::begin(std::shared_ptr<const columns::ColumnReader> search_index,
                        const query::Query& query, const MemoryCheck& memory) {
  if (!columns::has_current_rules(search_index->head())) return false;
  search_index_ = std::move(search_index);
  MemoryCheck check = [this, &memory](std::size_t bytes) -> Result<void> {
    if (memory) TRY(memory(bytes));
    memory_bytes_ = bytes;
    return {};
  };
  if (idle_ != nullptr) search_ = idle_->take(*search_index_);
  if (search_) {
    search_->restart(std::move(check));
  } else {
    search_ = std::make_unique<columns::ColumnSearch>(search_index_, query, std::move(check));
  }
  return true;
}

bool IndexSearch::end() {
  const bool intact = !corrupt_ && !(search_ && search_->stats().skipped_corruption);
  // What a search has computed after its MatchGuard failed is arbitrary.
  if (idle_ != nullptr && search_ && intact && query::may_continue(0)) {
    idle_->put(std::move(search_));
  }
  *this = IndexSearch(idle_);
  return intact;
}

template <class T>
std::optional<T> IndexSearch::checked(Result<T> result) {
  if (result) return std::move(*result);
  give_up(result.error());
  return std::nullopt;
}

void IndexSearch::give_up(const Error& error) {
  corrupt_ = error.code() == Errc::kCorrupt || error.code() == Errc::kIo;
  search_.reset();
  memory_bytes_ = 0;
}

bool IndexSearch::block_decides(const RunRange& range, std::uint64_t divisor) {
  if (!range.may_open_block) return false;
  const std::optional<std::size_t> undecided = checked(search_->undecided(range.run));
  return undecided && *undecided * divisor <= range.run.end - range.run.first;
}

std::optional<std::vector<Offset>> IndexSearch::find(const RunRange& range) {
  if (!search_) return std::nullopt;
  const query::MatchExtent extent = search_->extent_of(range.run);
  if (extent == query::MatchExtent::kNone) return std::vector<Offset>();
  const std::uint64_t divisor = range.compressed ? kCountUndecidedDivisor : kFindUndecidedDivisor;
  if (extent == query::MatchExtent::kAll || !block_decides(range, divisor)) return std::nullopt;
  return checked(search_->find(range.run, {.from = range.from, .below = range.below}));
}

std::optional<Counts> IndexSearch::count(const RunRange& range, const CountBy& by,
                                         const columns::SearchScope& scope) {
  if (!search_) return std::nullopt;
  const query::MatchExtent extent = search_->extent_of(range.run, scope);
  if (extent == query::MatchExtent::kNone) return Counts();
  if (extent == query::MatchExtent::kAll && !range.may_open_block) {
    return count_from_directory(range, by, scope);
  }
  if (!block_decides(range, kCountUndecidedDivisor)) return std::nullopt;
  return checked(search_->count(range.run, by, scope));
}

std::optional<Counts> IndexSearch::count_from_directory(const RunRange& range, const CountBy& by,
                                                        const columns::SearchScope& scope) {
  if (!search_ || search_->extent_of(range.run, scope) != query::MatchExtent::kAll) {
    return std::nullopt;
  }
  return checked(columns::count_from_directory(*search_index_, range.run, by))
      .value_or(std::nullopt);
}

std::optional<storage::BatchCollector::Excerpt> IndexSearch::excerpt(
    const columns::Run& run, std::span<const Offset> offsets) {
  auto found = search_ ? checked(search_->excerpt(run, offsets)) : std::nullopt;
  if (!found) return std::nullopt;
  return {{.batch = std::move(found->batch), .end = found->end}};
}

bool IndexSearch::read(const RunRange& range, const columns::SearchScope& scope,
                       const columns::ColumnSearch::Projection* projection,
                       FunctionRef<bool(const ReadRecord&)> visit) {
  if (!search_) return false;
  if (search_->extent_of(range.run, scope) == query::MatchExtent::kNone) return true;
  if (!block_decides(range, kCountUndecidedDivisor)) return false;
  const std::optional<std::vector<Offset>> offsets = checked(search_->find(range.run, scope));
  if (!offsets) return false;
  const Result<void> visited = projection == nullptr
                                   ? search_->read(range.run, *offsets, visit)
                                   : search_->read(range.run, *offsets, *projection, visit);
  if (!visited) give_up(visited.error());
  return visited.has_value();
}

std::size_t IndexSearch::take_decoded_bytes() {
  if (!search_) return 0;
  const std::uint64_t total = search_->stats().decoded_bytes;
  return total - std::exchange(reported_bytes_, total);
}

}  // namespace lignum::server
