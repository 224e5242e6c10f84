#include "storage/query/exec/key_table.h"

#include <algorithm>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <optional>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"
#include "storage/text/secret_hash.h"
#include "storage/text/short_bytes.h"

namespace lignum::query {

namespace {

constexpr std::size_t kKeyBytesPerCheck = std::size_t{16} << 10;
// A table with this many keys fits into the CPU's cache.
constexpr std::size_t kCachedKeysMax = 8192;

[[gnu::always_inline]] inline std::uint32_t hash_of_key(const SecretHash& hash,
                                                        const KeyTable::Key& key) {
  return static_cast<std::uint32_t>(hash(key.cells, static_cast<std::uint64_t>(key.tag)));
}

// Fibonacci hashing. Tags differ in their lower half, or only in their upper one.
std::uint64_t cache_slot_of_tag(std::int64_t tag) {
  const auto bits = static_cast<std::uint64_t>(tag);
  return ((bits ^ (bits >> 29U)) * 0x9e37'79b9'7f4a'7c15U) >> 32U;
}

struct CombinedCodes {
  // Rows with the same code have the same cells.
  std::span<std::uint64_t> codes;
  // All codes are below it.
  std::uint64_t end = 1;
};

// Treats the codes of each row as the digits of one number.
Result<CombinedCodes> combine_codes(Arena& arena, const KeyTable::Rows& rows) {
  TRY_ASSIGN(codes, arena.allocate<std::uint64_t>(rows.count));
  std::uint64_t end = 1;
  for (const Vector& cell : rows.cells) {
    // With an odd base, every digit affects the lowest bits, which select the slot of the cache.
    const std::uint64_t base = cell.entries.size() | 1U;
    if (__builtin_mul_overflow(end, base, &end)) {
      for (std::size_t i = 0; i < codes.size(); ++i) codes[i] = i;
      return CombinedCodes{.codes = codes, .end = codes.size()};
    }
    std::transform(cell.codes.begin(), cell.codes.end(), codes.begin(), codes.begin(),
                   [base](std::uint32_t digit, std::uint64_t code) { return code * base + digit; });
  }
  return CombinedCodes{.codes = codes, .end = end};
}

// Returns the rows whose keys must be looked up. Sets `samples` to the position in that list of a
// row with the same key, or to kNone.
//
// A direct-mapped cache remembers a row for a tag and a combination of codes, so that a text is
// hashed about once per block. Only the text identifies a key, so a collision is harmless.
Result<std::span<const std::uint32_t>> sample_rows(Arena& arena, const KeyTable::Rows& rows,
                                                   std::span<std::uint32_t> samples) {
  constexpr std::uint64_t kSlotsMax = 8192;
  TRY_ASSIGN(combined, combine_codes(arena, rows));
  const std::span<const std::uint64_t> codes = combined.codes;
  const std::span<const std::int64_t> tags = rows.tags;
  const std::size_t slots = std::bit_ceil(std::min<std::uint64_t>(
      {tags.empty() ? combined.end : kSlotsMax, 2 * rows.count, kSlotsMax}));
  TRY_ASSIGN(cache, arena.allocate<std::uint32_t>(slots));
  TRY_ASSIGN(sampled, arena.allocate<std::uint32_t>(rows.count));
  std::uint32_t count = 0;
  const auto sample_all = [&](auto tag_of) {
    for (std::uint32_t row = 0; row < samples.size(); ++row) {
      const std::int64_t tag = tag_of(row);
      // Each slot begins with row 0.
      std::uint32_t& earlier = cache[(codes[row] + cache_slot_of_tag(tag)) & (slots - 1)];
      if (tag == KeyTable::kSkip) {
        samples[row] = KeyTable::kNone;
      } else if (codes[earlier] == codes[row] && tag_of(earlier) == tag && row > 0) {
        samples[row] = samples[earlier];
      } else {
        earlier = sampled[count] = row;
        samples[row] = count++;
      }
    }
  };
  if (tags.empty()) {
    sample_all([](std::uint32_t /*row*/) { return std::int64_t{0}; });
  } else {
    sample_all([tags](std::uint32_t row) { return tags[row]; });
  }
  return sampled.first(count);
}

// Builds the keys of rows, in batches of limited size.
class KeyEncoder {
 public:
  KeyEncoder(const KeyTable::Rows& rows, const KeyTable::Admit& admit)
      : rows_(rows), admit_(admit) {}

  // Returns the keys of the first of these rows, which are valid until the next call.
  Result<std::span<const KeyTable::Key>> encode(std::span<const std::uint32_t> rows) {
    const std::span<const Vector> cells = rows_.cells;
    const std::span<const std::int64_t> tags = rows_.tags;
    std::size_t count = 0;
    std::size_t bytes = 0;
    for (; count < rows.size() && bytes < kKeyBytesPerCheck; ++count) {
      bytes += KeyTable::kKeyBytes;
      for (const Vector& cell : cells)
        bytes += StateWriter::text_bytes(value(cell, rows[count]).value_or(""));
    }
    if (bytes >= kKeyBytesPerCheck) TRY(admit_(bytes));
    texts_.resize(bytes - count * KeyTable::kKeyBytes);
    keys_.resize(count);
    const std::span keys(keys_);
    char* end = texts_.data();
    for (std::size_t i = 0; i < keys.size(); ++i) {
      const std::uint32_t row = rows[i];
      char* const begin = end;
      for (const Vector& cell : cells) end = StateWriter::put_text(value(cell, row), end);
      keys[i] = {.tag = tags.empty() ? 0 : tags[row], .cells = {begin, end}};
    }
    return keys;
  }

 private:
  static std::optional<std::string_view> value(const Vector& cell, std::size_t row) {
    return cell.codes.empty() ? std::nullopt : cell[row];
  }

  const KeyTable::Rows& rows_;
  const KeyTable::Admit& admit_;
  std::vector<char> texts_;
  std::vector<KeyTable::Key> keys_;
};

}  // namespace

[[gnu::always_inline]] inline std::uint32_t KeyTable::find_or_add(const Key& key,
                                                                  std::uint32_t hash) {
  if (key.tag == kSkip) return kNone;
  const std::uint32_t upper = hash & ~mask();
  std::size_t slot = hash & mask();
  for (; index_[slot] != kNone; slot = (slot + 1) & mask()) {
    const std::uint32_t number = index_[slot] ^ upper;
    if (number > mask()) continue;
    const Key known = (*this)[number];
    if (known.tag == key.tag && equal_short(key.cells, known.cells)) return number;
  }
  const auto number = static_cast<std::uint32_t>(size());
  index_[slot] = upper | number;
  entries_.push_back({.tag = key.tag,
                      .begin = cells_.size(),
                      .size = static_cast<std::uint32_t>(key.cells.size()),
                      .hash = hash});
  cells_ += key.cells;
  return number;
}

std::uint32_t KeyTable::insert(Key key) {
  std::uint32_t number = kNone;
  insert({&key, 1}, {&number, 1});
  return number;
}

// A lookup reads a slot, its entry and its cells, and in a large table each is a cache miss. Taking
// each step for many keys lets the CPU wait for all of them at once.
void KeyTable::insert(std::span<const Key> keys, std::span<std::uint32_t> numbers) {
  constexpr std::size_t kKeysPerStep = 64;
  const SecretHash hash;
  while (!keys.empty()) {
    const std::size_t count = std::min(keys.size(), kKeysPerStep);
    if (2 * (size() + count) > index_.size()) rebuild_index(count);
    const std::span<std::uint32_t> hashes = numbers.first(count);
    for (std::size_t i = 0; i < count; ++i) {
      hashes[i] = hash_of_key(hash, keys[i]);
      __builtin_prefetch(&index_[hashes[i] & mask()]);
    }
    if (size() > kCachedKeysMax) prefetch_keys(hashes);
    for (std::size_t i = 0; i < count; ++i) numbers[i] = find_or_add(keys[i], hashes[i]);
    keys = keys.subspan(count);
    numbers = numbers.subspan(count);
  }
}

void KeyTable::prefetch_keys(std::span<const std::uint32_t> hashes) const {
  const auto last = static_cast<std::uint32_t>(size() - 1);
  for (const std::uint32_t hash : hashes) {
    // For an empty slot or another hash this reads the last entry, because a branch would often be
    // mispredicted.
    const std::uint32_t number = std::min(index_[hash & mask()] ^ (hash & ~mask()), last);
    __builtin_prefetch(cells_.data() + entries_[number].begin);
  }
}

// Without cells, as for the buckets of percentiles, a lookup in a small table costs less than
// finding an earlier row with the same key.
Result<void> KeyTable::insert_tags(std::span<const std::int64_t> tags,
                                   std::span<std::uint32_t> numbers, const Admit& admit) {
  const SecretHash hash;
  for (std::size_t i = 0; i < tags.size();) {
    if (2 * size() >= index_.size()) rebuild_index(1);
    const std::size_t size_max =
        std::min(index_.size() / 2, size() + kKeyBytesPerCheck / kKeyBytes);
    for (; i < tags.size() && size() < size_max; ++i) {
      const Key key{.tag = tags[i]};
      numbers[i] = find_or_add(key, hash_of_key(hash, key));
    }
    TRY(admit(0));
  }
  return {};
}

Result<std::span<const std::uint32_t>> KeyTable::insert(Arena& arena, const Rows& rows,
                                                        const Admit& admit) {
  TRY_ASSIGN(numbers, arena.allocate<std::uint32_t>(rows.count));
  if (rows.cells.empty() && !rows.tags.empty() && size() <= kCachedKeysMax) {
    TRY(insert_tags(rows.tags, numbers, admit));
    return numbers;
  }
  TRY_ASSIGN(sampled, sample_rows(arena, rows, numbers));
  TRY_ASSIGN(found, arena.allocate<std::uint32_t>(sampled.size()));
  KeyEncoder encoder(rows, admit);
  for (std::size_t done = 0; done < sampled.size();) {
    TRY_ASSIGN(keys, encoder.encode(sampled.subspan(done)));
    insert(keys, found.subspan(done));
    done += keys.size();
  }
  for (std::uint32_t& number : numbers) {
    if (number < found.size()) number = found[number];
  }
  return numbers;
}

// No probe sequence passes the slot of the newest key, so that slot can simply be emptied.
void KeyTable::truncate(std::size_t size) {
  for (; entries_.size() > size; entries_.pop_back()) {
    const std::uint32_t hash = entries_.back().hash;
    slot_of(hash, (hash & ~mask()) | static_cast<std::uint32_t>(entries_.size() - 1)) = kNone;
    cells_.resize(entries_.back().begin);
  }
}

void KeyTable::retag(std::span<const std::int64_t> tags) {
  CHECK(tags.size() == size());
  const SecretHash hash;
  std::size_t kept = 0;
  std::size_t end = 0;
  for (std::size_t i = 0; i < tags.size(); ++i) {
    if (tags[i] == kSkip) continue;
    Entry entry = entries_[i];
    if (entry.tag != tags[i])
      entry.hash = hash_of_key(hash, {.tag = tags[i], .cells = (*this)[i].cells});
    std::memmove(cells_.data() + end, cells_.data() + entry.begin, entry.size);
    entry.tag = tags[i];
    entry.begin = std::exchange(end, end + entry.size);
    entries_[kept++] = entry;
  }
  cells_.resize(end);
  entries_.resize(kept);
  // The caller may spend the budget that this frees on another table.
  if (kept <= tags.size() / 2) {
    cells_.shrink_to_fit();
    entries_.shrink_to_fit();
  }
  rebuild_index(0);
}

std::uint32_t& KeyTable::slot_of(std::uint32_t hash, std::uint32_t content) {
  std::size_t slot = hash & mask();
  while (index_[slot] != content) slot = (slot + 1) & mask();
  return index_[slot];
}

void KeyTable::rebuild_index(std::size_t more) {
  constexpr std::size_t kSpareSlots = 16;
  constexpr std::size_t kPrefetchDistance = 16;
  index_ = std::vector<std::uint32_t>(std::bit_ceil(2 * (size() + more) + kSpareSlots), kNone);
  for (std::uint32_t number = 0; number < size(); ++number) {
    if (number + kPrefetchDistance < size())
      __builtin_prefetch(&index_[entries_[number + kPrefetchDistance].hash & mask()]);
    const std::uint32_t hash = entries_[number].hash;
    slot_of(hash, kNone) = (hash & ~mask()) | number;
  }
}

}  // namespace lignum::query
