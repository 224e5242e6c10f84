#pragma once

// Numbers the distinct keys of rows, so that everything else about a key can be kept in arrays.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <limits>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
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
  // Receives the size of the keys since its last call, including the one that is built next.
  using Admit = std::function<Result<void>(std::size_t bytes)>;

  // Differs between processes, so that a writer cannot prepare values that collide.
  [[nodiscard]] static std::uint64_t hash_of(std::string_view text);

  // Returns the number of the key, which must not point into this table.
  std::uint32_t insert(Key key);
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

  // Returns the first slot on the probe sequence of `hash` that contains `number`.
  [[nodiscard]] std::uint32_t& slot_of(std::uint32_t hash, std::uint32_t number);
  void rebuild_index();

  std::string cells_;
  std::vector<Entry> entries_;
  // The numbers of the keys, or kNone. It uses linear probing, and is at most half full.
  std::vector<std::uint32_t> index_;
};

}  // namespace lignum::query
