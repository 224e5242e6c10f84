#pragma once

// Numbers the distinct keys of rows, so that everything else about a key can be kept in arrays.

#include <cstddef>
#include <cstdint>
#include <limits>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/vector.h"

namespace lignum::query {

// Keys are numbered from 0 in the order of their insertion, so no result depends on the hash
// function. Used by one thread at a time.
class KeyTable {
 public:
  // A key with the tag kSkip is not inserted, and has the number kNone.
  static constexpr std::int64_t kSkip = std::numeric_limits<std::int64_t>::min();
  static constexpr std::uint32_t kNone = std::numeric_limits<std::uint32_t>::max();
  // The memory of a key besides its cells.
  static constexpr std::size_t kKeyBytes = 48;

  struct Key {
    // Any number, such as the start of an interval.
    std::int64_t tag = 0;
    // Texts as StateWriter::text() encodes them.
    std::string_view cells = {};
  };
  // The keys of `count` rows. Without `tags`, all tags are 0. A vector without codes is absent in
  // every row.
  struct Rows {
    std::size_t count = 0;
    std::span<const std::int64_t> tags = {};
    std::span<const Vector> cells = {};
  };
  // Receives the size of the keys that are built next.
  using Admit = CopyableFunction<Result<void>(std::size_t bytes)>;

  // Returns the number of the key, which must not point into this table.
  std::uint32_t insert(Key key);
  // Sets the number of each key. In a large table, this is much faster than separate calls.
  void insert(std::span<const Key> keys, std::span<std::uint32_t> numbers);
  // Returns the number of each row's key. Calls `admit` about once per 16 KiB of keys. After its
  // error, or that of the arena, some keys may have been inserted.
  [[nodiscard]] Result<std::span<const std::uint32_t>> insert(Arena& arena, const Rows& rows,
                                                              const Admit& admit);
  // Undoes the insertions since the table had this size.
  void truncate(std::size_t size);
  // Gives each key the tag at its number, and removes those for which that is kSkip. The others
  // keep their order, and must remain distinct.
  void retag(std::span<const std::int64_t> tags);

  // The result is valid until the next change.
  [[nodiscard]] Key operator[](std::size_t number) const {
    const Entry& entry = entries_[number];
    return {.tag = entry.tag, .cells = {cells_.data() + entry.begin, entry.size}};
  }
  [[nodiscard]] std::size_t size() const { return entries_.size(); }
  [[nodiscard]] std::size_t bytes() const { return cells_.size() + kKeyBytes * size(); }

 private:
  struct Entry {
    std::int64_t tag = 0;
    std::size_t begin = 0;
    std::uint32_t size = 0;
    std::uint32_t hash = 0;
  };

  [[nodiscard]] Result<void> insert_tags(std::span<const std::int64_t> tags,
                                         std::span<std::uint32_t> numbers, const Admit& admit);
  // The index must have room.
  std::uint32_t find_or_add(const Key& key, std::uint32_t hash);
  // Loads what find_or_add() will compare into the CPU's cache.
  void prefetch_keys(std::span<const std::uint32_t> hashes) const;
  // Returns the first slot on the probe sequence of `hash` that has this content.
  [[nodiscard]] std::uint32_t& slot_of(std::uint32_t hash, std::uint32_t content);
  [[nodiscard]] std::uint32_t mask() const { return static_cast<std::uint32_t>(index_.size() - 1); }
  // Leaves room for `more` keys.
  void rebuild_index(std::size_t more);

  std::string cells_;
  std::vector<Entry> entries_;
  // It uses linear probing, and is at most half full. A slot is kNone, or has the number of a key
  // in the bits of mask(). Its other bits are those of the hash, so a probe rarely reads a wrong
  // entry.
  std::vector<std::uint32_t> index_;
};

}  // namespace lignum::query
