#include "storage/query/exec/key_table.h"

#include <xxhash.h>

#include <algorithm>
#include <array>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <optional>
#include <random>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/random.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"

namespace lignum::query {

namespace {

// Writers choose texts and tags. Keys with neighboring slots would take quadratic time to insert,
// and probing cannot be canceled.
struct KeyHashSecret {
  // As long as XXH3's own secret.
  std::array<std::uint64_t, 24> for_texts = {};
  std::uint64_t for_tags = 0;
};

const KeyHashSecret& key_hash_secret() {
  static const KeyHashSecret kSecret = [] {
    std::random_device device;
    Random random(std::uniform_int_distribution<std::uint64_t>{}(device));
    KeyHashSecret secret{.for_tags = random.next()};
    for (std::uint64_t& word : secret.for_texts) word = random.next();
    return secret;
  }();
  return kSecret;
}

std::uint64_t hash_of_tag(std::int64_t tag) {
  return Random(static_cast<std::uint64_t>(tag) ^ key_hash_secret().for_tags).next();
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
    for (std::size_t i = 0; i < cell.codes.size(); ++i) codes[i] = codes[i] * base + cell.codes[i];
  }
  return CombinedCodes{.codes = codes, .end = end};
}

// Encodes the cells of one row at a time.
class CellEncoder {
 public:
  CellEncoder(std::span<const Vector> cells, const KeyTable::Admit& admit)
      : cells_(cells), admit_(admit) {}

  Result<void> encode(std::size_t row) {
    constexpr std::size_t kBytesPerCheck = std::size_t{16} << 10;
    out_.clear();
    unchecked_ += KeyTable::kKeyBytes;
    for (const Vector& cell : cells_) unchecked_ += 1 + value(cell, row).value_or("").size();
    if (unchecked_ >= kBytesPerCheck) TRY(admit_(std::exchange(unchecked_, 0)));
    for (const Vector& cell : cells_) out_.text(value(cell, row));
    return {};
  }
  [[nodiscard]] std::string_view result() const { return out_.result(); }

 private:
  static std::optional<std::string_view> value(const Vector& cell, std::size_t row) {
    return cell.codes.empty() ? std::nullopt : cell[row];
  }

  std::span<const Vector> cells_;
  const KeyTable::Admit& admit_;
  StateWriter out_;
  std::size_t unchecked_ = 0;
};

}  // namespace

std::uint64_t KeyTable::hash_of(std::string_view text) {
  const auto& secret = key_hash_secret().for_texts;
  return XXH3_64bits_withSecret(text.data(), text.size(), secret.data(), sizeof secret);
}

std::uint32_t KeyTable::insert(Key key) {
  if (key.tag == kSkip) return kNone;
  if (2 * size() >= index_.size()) rebuild_index();
  const auto hash = static_cast<std::uint32_t>(hash_of(key.cells) ^ hash_of_tag(key.tag));
  const std::size_t mask = index_.size() - 1;
  std::size_t slot = hash & mask;
  for (; index_[slot] != kNone; slot = (slot + 1) & mask) {
    const std::uint32_t number = index_[slot];
    const Entry& entry = entries_[number];
    if (entry.hash == hash && entry.tag == key.tag && (*this)[number].cells == key.cells) {
      return number;
    }
  }
  index_[slot] = static_cast<std::uint32_t>(size());
  entries_.push_back({.tag = key.tag,
                      .begin = cells_.size(),
                      .size = static_cast<std::uint32_t>(key.cells.size()),
                      .hash = hash});
  cells_ += key.cells;
  return index_[slot];
}

// A direct-mapped cache remembers the number for a tag and a combination of codes, so that a text
// is hashed about once per block. Only the text identifies a key, so a collision is harmless.
Result<std::span<const std::uint32_t>> KeyTable::insert(Arena& arena, const Rows& rows,
                                                        const Admit& admit) {
  struct Cached {
    std::int64_t tag = kSkip;
    std::uint64_t code = 0;
    std::uint32_t number = kNone;
  };
  constexpr std::uint64_t kSlotsForTags = 2048;
  constexpr std::uint64_t kSlotsMax = 8192;
  TRY_ASSIGN(combined, combine_codes(arena, rows));
  const bool has_tags = !rows.tags.empty();
  const std::uint64_t wanted = std::max<std::uint64_t>(combined.end, has_tags ? kSlotsForTags : 1);
  const std::size_t slots = std::bit_ceil(std::min<std::uint64_t>({wanted, rows.count, kSlotsMax}));
  TRY_ASSIGN(cache, arena.allocate<Cached>(slots));
  TRY_ASSIGN(numbers, arena.allocate<std::uint32_t>(rows.count));
  CellEncoder encoder(rows.cells, admit);
  for (std::size_t i = 0; i < rows.count; ++i) {
    const std::int64_t tag = has_tags ? rows.tags[i] : 0;
    if (tag == kSkip) {
      numbers[i] = kNone;
      continue;
    }
    const std::uint64_t code = combined.codes[i];
    Cached& cached = cache[(code + cache_slot_of_tag(tag)) & (slots - 1)];
    if (cached.tag != tag || cached.code != code) {
      TRY(encoder.encode(i));
      cached = {
          .tag = tag, .code = code, .number = insert({.tag = tag, .cells = encoder.result()})};
    }
    numbers[i] = cached.number;
  }
  return numbers;
}

// No probe sequence passes the slot of the newest key, so that slot can simply be emptied.
void KeyTable::truncate(std::size_t size) {
  for (; entries_.size() > size; entries_.pop_back()) {
    slot_of(entries_.back().hash, static_cast<std::uint32_t>(entries_.size() - 1)) = kNone;
    cells_.resize(entries_.back().begin);
  }
}

void KeyTable::retag(std::span<const std::int64_t> tags) {
  CHECK(tags.size() == size());
  std::size_t kept = 0;
  std::size_t end = 0;
  for (std::size_t i = 0; i < tags.size(); ++i) {
    if (tags[i] == kSkip) continue;
    Entry entry = entries_[i];
    std::memmove(cells_.data() + end, cells_.data() + entry.begin, entry.size);
    entry.hash ^= static_cast<std::uint32_t>(hash_of_tag(entry.tag) ^ hash_of_tag(tags[i]));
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
  rebuild_index();
}

std::uint32_t& KeyTable::slot_of(std::uint32_t hash, std::uint32_t number) {
  const std::size_t mask = index_.size() - 1;
  std::size_t slot = hash & mask;
  while (index_[slot] != number) slot = (slot + 1) & mask;
  return index_[slot];
}

void KeyTable::rebuild_index() {
  constexpr std::size_t kSpareSlots = 16;
  index_ = std::vector<std::uint32_t>(std::bit_ceil(2 * size() + kSpareSlots), kNone);
  for (std::uint32_t number = 0; number < size(); ++number) {
    slot_of(entries_[number].hash, kNone) = number;
  }
}

}  // namespace lignum::query
