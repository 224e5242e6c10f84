#include "server/search/index_search.h"

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/search/column_search.h"
#include "storage/columns/search/record_counts.h"
#include "storage/format/compression.h"
#include "storage/query/count_types.h"
#include "storage/query/query.h"

namespace lignum::server {

namespace {

// Rebuilding a record takes longer than scanning it in its batch. A count therefore reads the
// batches if the columns leave more than half of the records undecided. A filter does so sooner,
// because it needs only one match in each batch, and has to read such batches anyway.
constexpr std::uint64_t kCountUndecidedDivisor = 2;
constexpr std::uint64_t kFindUndecidedDivisor = 8;

}  // namespace

bool IndexSearch::begin(std::shared_ptr<const columns::ColumnReader> search_index,
                        const query::Query& query, const MemoryCheck& memory) {
  if (!columns::has_current_rules(search_index->head())) return false;
  search_index_ = std::move(search_index);
  search_ = std::make_unique<columns::ColumnSearch>(
      search_index_, query, [this, &memory](std::size_t bytes) -> Result<void> {
        if (memory) TRY(memory(bytes));
        memory_bytes_ = bytes;
        return {};
      });
  return true;
}

bool IndexSearch::end() {
  const bool intact = !corrupt_ && !(search_ && search_->stats().skipped_corruption);
  *this = IndexSearch();
  return intact;
}

template <class T>
std::optional<T> IndexSearch::checked(Result<T> result) {
  if (result) return std::move(*result);
  corrupt_ = result.error().code() == Errc::kCorrupt || result.error().code() == Errc::kIo;
  search_.reset();
  memory_bytes_ = 0;
  return std::nullopt;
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
  if (extent == query::MatchExtent::kAll || !block_decides(range, kFindUndecidedDivisor)) {
    return std::nullopt;
  }
  return checked(search_->find(range.run, {.from = range.from, .below = range.below}));
}

std::optional<Counts> IndexSearch::count(const RunRange& range, const CountBy& by,
                                         const columns::SearchScope& scope) {
  if (!search_) return std::nullopt;
  const query::MatchExtent extent = search_->extent_of(range.run, scope);
  if (extent == query::MatchExtent::kNone) return Counts();
  if (extent == query::MatchExtent::kAll && !range.may_open_block) {
    return checked(columns::count_from_directory(*search_index_, range.run, by))
        .value_or(std::nullopt);
  }
  if (!block_decides(range, kCountUndecidedDivisor)) return std::nullopt;
  return checked(search_->count(range.run, by, scope));
}

std::size_t IndexSearch::take_decoded_bytes() {
  if (!search_) return 0;
  const std::uint64_t total = search_->stats().decoded_bytes;
  return total - std::exchange(reported_bytes_, total);
}

}  // namespace lignum::server
