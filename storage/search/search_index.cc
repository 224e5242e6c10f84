#include "storage/search/search_index.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <ranges>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/byte_order.h"
#include "storage/format/checksums.h"
#include "storage/format/compression.h"
#include "storage/format/record_codec.h"
#include "storage/io/file.h"
#include "storage/search/search_index_version.h"

namespace lignum::storage {

namespace {

// SearchIndexWriter never produces a larger part.
constexpr std::uint64_t kPartBytesMax = std::uint64_t{256} << 20;
constexpr std::uint64_t kSearchIndexRecordsMax = std::uint64_t{1} << 27;

std::uint64_t next_number(RecordCursor& in) { return static_cast<std::uint64_t>(in.varint()); }

// Differences wrap around, so times may be arbitrarily far apart.
TimeMs next_time(RecordCursor& in, TimeMs before) {
  return static_cast<TimeMs>(static_cast<std::uint64_t>(before) + next_number(in));
}

std::string next_text(RecordCursor& in) {
  const Bytes bytes = in.take(in.varint());
  return {reinterpret_cast<const char*>(bytes.data()), bytes.size()};
}

ShardKey next_shard(RecordCursor& in) {
  return {.stream = StreamId(next_number(in)),
          .shard = ShardNumber(static_cast<std::uint32_t>(next_number(in)))};
}

// Returns the directory from the entry of `shard` on; empty if it has none. The directory ends with
// the position of each entry and their number. A binary search over these keeps a query over all
// shards of a segment from taking quadratic time.
Bytes directory_entry(Bytes directory, ShardKey shard) {
  constexpr std::size_t kWidth = sizeof(std::uint32_t);
  if (directory.size() < kWidth) return {};
  const std::size_t count = load_le<std::uint32_t>(directory, directory.size() - kWidth);
  if (count >= directory.size() / kWidth) return {};
  const Bytes entries = directory.first(directory.size() - (count + 1) * kWidth);
  for (std::size_t low = 0, high = count; low < high;) {
    const std::size_t middle = low + (high - low) / 2;
    const std::size_t at = load_le<std::uint32_t>(directory, entries.size() + middle * kWidth);
    if (at >= entries.size()) return {};
    RecordCursor in(entries.subspan(at));
    const ShardKey key = next_shard(in);
    if (key == shard) return entries.subspan(at);
    if (key < shard) {
      low = middle + 1;
    } else {
      high = middle;
    }
  }
  return {};
}

}  // namespace

TokenPosition position_of_token(std::uint64_t token, std::uint64_t pages) {
  // The rows use 63 bits of the token, so the page is chosen by rehashing it.
  constexpr std::uint64_t kOdd = 0x9E3779B97F4A7C15;
  TokenPosition location{.page = ((token * kOdd) >> 32U) % pages};
  for (std::uint16_t& row : location.rows) {
    row = static_cast<std::uint16_t>(token % kSearchIndexPageRows);
    token /= kSearchIndexPageRows;
  }
  return location;
}

std::uint32_t search_index_checksum(const Hash128& key, std::uint64_t position, Bytes part) {
  std::array<std::byte, 16> location{};
  store_le<std::uint64_t>(location, 0, key.low);
  store_le<std::uint64_t>(location, 8, position);
  return crc32c(part, crc32c(location));
}

SearchIndex::SearchIndex(Source source, const Hash128& key, ShardKey shard)
    : source_(std::move(source)), key_(key) {
  read_directory(shard);
}

Payload SearchIndex::read(std::uint64_t position, std::size_t bytes) {
  work_ += bytes;
  if (const auto* const memory = std::get_if<Payload>(&source_)) {
    if (position > memory->size()) return {};
    return memory->slice(position, std::min<std::size_t>(bytes, memory->size() - position));
  }
  std::vector<std::byte> out(bytes);
  out.resize(std::get<std::unique_ptr<File>>(source_)->read_at(position, out).value_or(0));
  return Payload(std::move(out));
}

std::optional<Payload> SearchIndex::checked(std::uint64_t position, std::size_t bytes) {
  const std::size_t with_checksum = bytes + sizeof(std::uint32_t);
  const Payload all = bytes <= kPartBytesMax ? read(body_ + position, with_checksum) : Payload();
  if (!all.empty() && all.size() == with_checksum &&
      load_le<std::uint32_t>(all.bytes(), bytes) ==
          search_index_checksum(key_, position, all.bytes().first(bytes))) {
    return all.slice(0, bytes);
  }
  corrupt_ = true;
  return std::nullopt;
}

std::optional<std::vector<std::byte>> SearchIndex::decompressed(const Part& part) {
  const auto stored = checked(part.position, part.stored_bytes);
  if (stored && part.bytes <= kPartBytesMax) {
    work_ += part.bytes;
    std::vector<std::byte> bytes(part.bytes);
    if (decompress_exactly(stored->bytes(), bytes)) return bytes;
  }
  corrupt_ = true;
  return std::nullopt;
}

SearchIndex::Part SearchIndex::part_at(RecordCursor& in) {
  return {.position = next_number(in), .stored_bytes = next_number(in), .bytes = next_number(in)};
}

void SearchIndex::read_directory(ShardKey shard) {
  const Payload first = read(0, kSearchIndexHeadBytes);
  const Bytes head = first.bytes();
  corrupt_ =
      head.size() != kSearchIndexHeadBytes || load_le<std::uint32_t>(head) != kSearchIndexMagic ||
      load_le<std::uint32_t>(head, 4) != search_index_version() ||
      load_le<std::uint64_t>(head, 8) != key_.low || load_le<std::uint64_t>(head, 16) != key_.high;
  if (corrupt_) return;
  const auto directory = checked(kSearchIndexHeadBytes, load_le<std::uint32_t>(head, 24));
  if (!directory) return;
  body_ = kSearchIndexHeadBytes + directory->size() + sizeof(std::uint32_t);
  RecordCursor in(directory->bytes());
  blocks_ = static_cast<std::uint32_t>(next_number(in));
  pages_ = next_number(in);
  const Bytes found = directory_entry(directory->bytes(), shard);
  if (found.empty() || in.broken() || pages_ == 0) return;
  RecordCursor entry(found);
  static_cast<void>(next_shard(entry));
  const SearchIndexSummary summary{.first = Offset(next_number(entry)),
                                   .end = Offset(next_number(entry)),
                                   .whole = next_number(entry) != 0,
                                   .last_append = wall_time(entry.varint()),
                                   .earliest = entry.varint(),
                                   .latest = entry.varint(),
                                   .levels = static_cast<std::uint32_t>(next_number(entry))};
  shard_part_ = part_at(entry);
  if (!entry.broken()) summary_ = summary;
}

bool SearchIndex::may_contain(std::uint32_t block, std::uint64_t token) {
  if (block == blocks_) {
    return std::ranges::any_of(std::views::iota(0U, blocks_),
                               [&](std::uint32_t each) { return may_contain(each, token); });
  }
  const auto [found, is_new] = tokens_.try_emplace(token, (blocks_ + 7) / 8, std::byte{0xFF});
  std::vector<std::byte>& bits = found->second;
  const auto is_set = [](Bytes bytes, std::size_t bit) {
    return (bytes[bit / 8] >> (bit % 8) & std::byte{1}) != std::byte{0};
  };
  if (!is_new) return is_set(bits, block);
  const TokenPosition location = position_of_token(token, pages_);
  const std::size_t page_bytes = kSearchIndexPageRows / 8 * blocks_;
  const auto page = checked(location.page * (page_bytes + sizeof(std::uint32_t)), page_bytes);
  for (std::size_t each = 0; page && each < blocks_; ++each) {
    const bool has_it = std::ranges::all_of(location.rows, [&](std::size_t row) {
      return is_set(page->bytes(), row * blocks_ + each);
    });
    if (!has_it) bits[each / 8] &= ~(std::byte{1} << (each % 8));
  }
  return is_set(bits, block);
}

std::span<const SearchIndexBatch> SearchIndex::batches() {
  if (batches_) return *batches_;
  batches_.emplace();
  const auto bytes = summary_ ? decompressed(shard_part_) : std::nullopt;
  if (!bytes) return {};
  RecordCursor in(*bytes);
  std::vector<SearchIndexBatch> batches;
  SearchIndexBatch batch;
  std::uint64_t records = 0;
  for (std::uint64_t left = next_number(in); left > 0 && !in.broken(); --left) {
    batch = {.base = batch.base + batch.count + next_number(in),
             .count = static_cast<std::uint32_t>(next_number(in)),
             .first_record = static_cast<std::uint32_t>(records),
             .block = batch.block + static_cast<std::uint32_t>(next_number(in)),
             .earliest = next_time(in, batch.earliest)};
    batch.latest = next_time(in, batch.earliest);
    records += batch.count;
    if (batch.block >= blocks_ || records > kSearchIndexRecordsMax) return {};
    batches.push_back(batch);
  }
  if (next_number(in) != 0) {
    times_part_ = part_at(in);
    all_names_ = next_number(in) != 0;
  }
  while (!in.at_end() && !in.broken()) {
    std::string name = next_text(in);
    column_parts_.emplace(std::move(name), part_at(in));
  }
  if (in.broken()) return {};
  records_ = static_cast<std::uint32_t>(records);
  batches_ = std::move(batches);
  return *batches_;
}

std::optional<SearchIndexColumn> SearchIndex::read_column(const Part& part) {
  const auto bytes = decompressed(part);
  if (!bytes) return std::nullopt;
  RecordCursor in(*bytes);
  SearchIndexColumn column;
  for (std::uint64_t left = next_number(in); left > 0 && !in.broken(); --left) {
    column.values.push_back(next_text(in));
  }
  const Bytes low = in.take(in.varint());
  const Bytes high = in.remaining();
  if (in.broken() || low.size() > records_ || high.size() > low.size()) return std::nullopt;
  column.codes.resize(records_, SearchIndexColumn::kMissing);
  std::ranges::transform(low, column.codes.begin(),
                         [](std::byte code) { return std::to_integer<std::uint16_t>(code); });
  for (std::size_t i = 0; i < high.size(); ++i) {
    column.codes[i] |= static_cast<std::uint16_t>(std::to_integer<unsigned>(high[i]) << 8U);
  }
  std::uint16_t highest = 0;
  for (const std::uint16_t code : column.codes) highest = std::max(highest, code);
  if (highest >= SearchIndexColumn::kFirst + column.values.size()) return std::nullopt;
  return column;
}

const SearchIndexColumn* SearchIndex::column(std::string_view name) {
  const auto part = column_parts_.find(name);
  const bool is_absent = part == column_parts_.end();
  if (is_absent && !all_names_) return nullptr;
  // All absent names share one column. No real one has the empty name.
  const std::string_view key = is_absent ? "" : name;
  auto known = columns_.find(key);
  if (known == columns_.end()) {
    auto column =
        is_absent ? SearchIndexColumn{.values = {},
                                      .codes = std::vector(records_, SearchIndexColumn::kMissing)}
                  : read_column(part->second);
    known = columns_.emplace(key, std::move(column)).first;
    work_ += records_;
  }
  const std::optional<SearchIndexColumn>& column = known->second;
  return column ? &*column : nullptr;
}

std::span<const TimeMs> SearchIndex::times() {
  const std::optional<Part> part = std::exchange(times_part_, std::nullopt);
  const auto bytes = part ? decompressed(*part) : std::nullopt;
  if (!bytes) return times_;
  RecordCursor in(*bytes);
  times_.resize(records_);
  TimeMs before = 0;
  for (TimeMs& time : times_) time = before = next_time(in, before);
  if (in.broken()) times_.clear();
  return times_;
}

}  // namespace lignum::storage
