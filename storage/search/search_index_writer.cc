#include "storage/search/search_index_writer.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/byte_order.h"
#include "storage/format/compression.h"
#include "storage/format/record_codec.h"
#include "storage/search/search_index.h"
#include "storage/search/search_index_version.h"

namespace lignum::storage {

namespace {

using Buffer = std::vector<std::byte>;

// With 7 rows per token this gives about one false positive in a thousand blocks.
constexpr std::uint64_t kBitsPerToken = 16;
// Memory overhead of a listed value.
constexpr std::size_t kListedBytes = 80;

void put_number(Buffer& out, std::uint64_t number) {
  append_varint(out, static_cast<std::int64_t>(number));
}

void put_time(Buffer& out, TimeMs time, TimeMs before) {
  put_number(out, static_cast<std::uint64_t>(time) - static_cast<std::uint64_t>(before));
}

void put_text(Buffer& out, std::string_view text) {
  put_number(out, text.size());
  const Bytes bytes = std::as_bytes(std::span(text));
  out.insert(out.end(), bytes.begin(), bytes.end());
}

bool looks_like_a_number(std::string_view value) {
  constexpr std::size_t kDigitsMax = 12;
  return value.size() <= kDigitsMax &&
         value.find_first_not_of("0123456789.-") == std::string_view::npos;
}

}  // namespace

// Parts, one after the other, each with its checksum.
class SearchIndexWriter::PartBuilder {
 public:
  explicit PartBuilder(const Hash128& key, Buffer first = {})
      : key_(key), bytes_(std::move(first)) {}

  void add(Bytes part) {
    const std::uint32_t checksum = search_index_checksum(key_, bytes_.size(), part);
    bytes_.insert(bytes_.end(), part.begin(), part.end());
    bytes_.resize(bytes_.size() + sizeof checksum);
    store_le<std::uint32_t>(bytes_, bytes_.size() - sizeof checksum, checksum);
  }
  // Compresses the part, and appends its position to `list`.
  Result<void> add_compressed(Bytes part, Buffer& list) {
    TRY_ASSIGN(stored, compress_fast(part));
    put_number(list, bytes_.size());
    put_number(list, stored.size());
    put_number(list, part.size());
    add(stored);
    return {};
  }
  [[nodiscard]] Buffer take() { return std::move(bytes_); }

 private:
  const Hash128 key_;
  Buffer bytes_;
};

void SearchIndexWriter::add(const Entry& batch, const DescribeBatch& describe) {
  const EntryHeader& header = batch.header;
  const auto [at, is_new] = shards_.try_emplace(header.shard);
  Shard& shard = at->second;
  SearchIndexSummary& summary = shard.summary;
  if (is_new) {
    summary = {.first = header.base_offset,
               .end = header.base_offset,
               .earliest = std::numeric_limits<TimeMs>::max(),
               .latest = std::numeric_limits<TimeMs>::min()};
  }
  shard_ = &shard;
  const std::size_t before = shard.times.size();
  const bool seen = memory_ < memory_max_ && header.record_count > 0 && describe(batch, *this) &&
                    memory_ < memory_max_ && shard.times.size() - before == header.record_count;
  summary.whole = summary.whole && seen && summary.end == header.base_offset;
  summary.end = header.base_offset + header.record_count;
  summary.last_append = header.append_time;
  summary.levels |= header.level_mask;
  if (!seen) {
    shard.times.resize(before);
    for (auto& [name, column] : shard.columns) {
      column.codes.resize(std::min(column.codes.size(), before));
    }
    return;
  }
  const auto [earliest, latest] = std::ranges::minmax(std::span(shard.times).subspan(before));
  summary.earliest = std::min(summary.earliest, earliest);
  summary.latest = std::max(summary.latest, latest);
  shard.batches.push_back({.base = header.base_offset,
                           .count = header.record_count,
                           .block = static_cast<std::uint32_t>(blocks_.size()),
                           .earliest = earliest,
                           .latest = latest});
  memory_ += sizeof(SearchIndexBatch);
  block_bytes_ += batch.payload.size();
  if (tokens_.size() >= kBlockTokens || block_bytes_ >= kBlockBytesMax) end_block();
}

// Once the memory is used up, these three do nothing, and add() drops the batch.
void SearchIndexWriter::begin_record(TimeMs event_time) {
  if (memory_ >= memory_max_) return;
  shard_->times.push_back(event_time);
  memory_ += sizeof(TimeMs);
  values_ = 0;
}

void SearchIndexWriter::remember(std::uint64_t token) {
  const std::size_t mask = table_.size() - 1;
  // Token 0 cannot be stored in the table, so it is listed each time.
  for (std::size_t at = token & mask; token != 0; at = (at + 1) & mask) {
    if (table_[at] == token) return;
    if (table_[at] != 0) continue;
    table_[at] = token;
    break;
  }
  tokens_.push_back(token);
}

void SearchIndexWriter::add_tokens(std::span<const std::uint64_t> tokens) {
  if (memory_ >= memory_max_) return;
  for (const std::uint64_t token : tokens) {
    remember(token);
    if (2 * tokens_.size() <= table_.size()) continue;
    if (memory_ + 2 * table_.size() * sizeof token >= memory_max_) {
      memory_ = memory_max_;
      return;
    }
    table_.assign(2 * table_.size(), 0);
    for (const std::uint64_t known : std::exchange(tokens_, {})) remember(known);
  }
}

void SearchIndexWriter::end_block() {
  memory_ += tokens_.size() * sizeof(std::uint64_t);
  blocks_.push_back(tokens_);
  tokens_.clear();
  table_.assign(4 * kBlockTokens, 0);
  block_bytes_ = 0;
}

SearchIndexWriter::Column* SearchIndexWriter::column_for(std::string_view name) {
  Shard& shard = *shard_;
  const std::size_t position = values_++;
  if (position < shard.recent.size() && shard.recent[position]->first == name) {
    return &shard.recent[position]->second;
  }
  auto found = shard.columns.find(name);
  if (found == shard.columns.end()) {
    if (shard.columns.size() == kColumnsMax || name.empty() || name.size() > kValueBytesMax) {
      shard.all_names = false;
      return nullptr;
    }
    found = shard.columns.emplace(name, Column()).first;
    memory_ += sizeof(Column) + kListedBytes + name.size();
  }
  if (position < kColumnsMax) {
    shard.recent.resize(std::max(shard.recent.size(), position + 1), found);
    shard.recent[position] = found;
  }
  return &found->second;
}

std::uint16_t SearchIndexWriter::code_for(Column& column, std::string_view value) {
  if (column.too_many || value.size() > kValueBytesMax) return SearchIndexColumn::kUnlisted;
  if (const auto found = column.code_of.find(value); found != column.code_of.end()) {
    return found->second;
  }
  column.only_numbers = column.only_numbers && looks_like_a_number(value);
  if (column.code_of.size() >= (column.only_numbers ? kNumbersMax : kValuesMax)) {
    column.too_many = true;
    column.code_of = {};
    for (std::uint16_t& code : column.codes) code = std::min(code, SearchIndexColumn::kUnlisted);
    return SearchIndexColumn::kUnlisted;
  }
  const auto code = static_cast<std::uint16_t>(SearchIndexColumn::kFirst + column.code_of.size());
  column.code_of.emplace(value, code);
  memory_ += kListedBytes + value.size();
  return code;
}

void SearchIndexWriter::add_value(std::string_view name, std::string_view value) {
  Column* const column = memory_ < memory_max_ ? column_for(name) : nullptr;
  if (column == nullptr) return;
  const std::size_t records = shard_->times.size();
  if (column->codes.size() == records) {
    // A JSON message often repeats the fields.
    const auto known = column->code_of.find(value);
    const bool same = known != column->code_of.end() && known->second == column->codes.back();
    if (!same) column->codes.back() = SearchIndexColumn::kUnlisted;
    return;
  }
  const std::uint16_t code = code_for(*column, value);
  memory_ += (records - column->codes.size()) * sizeof code;
  if (memory_ >= memory_max_) return;
  column->codes.resize(records - 1, SearchIndexColumn::kMissing);
  column->codes.push_back(code);
}

std::uint64_t SearchIndexWriter::write_pages(PartBuilder& parts) const {
  // Sized for the block that the average token is in. Fuller blocks have more false positives.
  std::uint64_t tokens = 1;
  std::uint64_t squares = 0;
  for (const auto& block : blocks_) {
    tokens += block.size();
    squares += block.size() * block.size();
  }
  const std::size_t page_bytes = kSearchIndexPageRows / 8 * blocks_.size();
  const std::uint64_t pages = 1 + std::min(squares / tokens * kBitsPerToken / kSearchIndexPageRows,
                                           memory_max_ / 4 / page_bytes);
  Buffer bits(pages * page_bytes);
  for (std::size_t block = 0; block < blocks_.size(); ++block) {
    for (const std::uint64_t token : blocks_[block]) {
      const TokenPosition position = position_of_token(token, pages);
      for (const std::size_t row : position.rows) {
        const std::size_t bit = row * blocks_.size() + block;
        bits[position.page * page_bytes + bit / 8] |= std::byte{1} << (bit % 8);
      }
    }
  }
  for (std::uint64_t page = 0; page < pages; ++page) {
    parts.add(Bytes(bits).subspan(page * page_bytes, page_bytes));
  }
  return pages;
}

Result<Buffer> SearchIndexWriter::write_shard(const Shard& shard, PartBuilder& parts) {
  Buffer out;
  put_number(out, shard.batches.size());
  SearchIndexBatch before;
  for (const SearchIndexBatch& batch : shard.batches) {
    put_number(out, batch.base - (before.base + before.count));
    put_number(out, batch.count);
    put_number(out, batch.block - before.block);
    put_time(out, batch.earliest, before.earliest);
    put_time(out, batch.latest, batch.earliest);
    before = batch;
  }
  const bool has_columns = shard.times.size() >= kRecordsMin;
  put_number(out, has_columns ? 1 : 0);
  if (!has_columns) return out;
  Buffer part;
  TimeMs earlier = 0;
  for (const TimeMs time : shard.times) put_time(part, time, std::exchange(earlier, time));
  TRY(parts.add_compressed(part, out));
  put_number(out, shard.all_names ? 1 : 0);
  for (const auto& [name, column] : shard.columns) {
    std::vector<std::string_view> values(column.code_of.size());
    for (const auto& [value, code] : column.code_of)
      values[code - SearchIndexColumn::kFirst] = value;
    part.clear();
    put_number(part, values.size());
    for (const std::string_view value : values) put_text(part, value);
    put_number(part, column.codes.size());
    for (const std::uint16_t code : column.codes) part.push_back(static_cast<std::byte>(code));
    if (SearchIndexColumn::kFirst + values.size() > 256) {
      for (const unsigned code : column.codes) part.push_back(static_cast<std::byte>(code >> 8U));
    }
    put_text(out, name);
    TRY(parts.add_compressed(part, out));
  }
  return out;
}

Result<Buffer> SearchIndexWriter::encode(const Hash128& key) {
  if (blocks_.empty() || block_bytes_ > 0) end_block();
  PartBuilder body(key);
  Buffer directory;
  put_number(directory, blocks_.size());
  put_number(directory, write_pages(body));
  std::vector<std::uint32_t> trailer;
  for (const auto& [name, shard] : shards_) {
    trailer.push_back(static_cast<std::uint32_t>(directory.size()));
    const SearchIndexSummary& summary = shard.summary;
    put_number(directory, name.stream.value());
    put_number(directory, name.shard.value());
    put_number(directory, summary.first.value());
    put_number(directory, summary.end.value());
    put_number(directory, summary.whole ? 1 : 0);
    append_varint(directory, to_micros(summary.last_append));
    append_varint(directory, summary.earliest);
    append_varint(directory, summary.latest);
    put_number(directory, summary.levels);
    TRY_ASSIGN(part, write_shard(shard, body));
    TRY(body.add_compressed(part, directory));
  }
  trailer.push_back(static_cast<std::uint32_t>(shards_.size()));
  for (const std::uint32_t number : trailer) {
    directory.resize(directory.size() + sizeof number);
    store_le<std::uint32_t>(directory, directory.size() - sizeof number, number);
  }
  Buffer head(kSearchIndexHeadBytes);
  store_le<std::uint32_t>(head, 0, kSearchIndexMagic);
  store_le<std::uint32_t>(head, 4, search_index_version());
  store_le<std::uint64_t>(head, 8, key.low);
  store_le<std::uint64_t>(head, 16, key.high);
  store_le<std::uint32_t>(head, 24, static_cast<std::uint32_t>(directory.size()));
  PartBuilder front(key, std::move(head));
  front.add(directory);
  Buffer all = front.take();
  const Buffer rest = body.take();
  all.insert(all.end(), rest.begin(), rest.end());
  return all;
}

}  // namespace lignum::storage
