#pragma once

// A hash map from the keys of rows to their count and an aggregate, which evicts the rarest keys
// when it is too large. It is a Misra-Gries summary that keeps each key's own error, as in lossy
// counting (Manku and Motwani, VLDB 2002). Errors add up in a merge (Agarwal et al., PODS 2012).

#include <algorithm>
#include <boost/unordered/unordered_flat_set.hpp>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <numeric>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace lignum::query {

// The overhead of a node of std::map or std::set, including the allocator's header.
inline constexpr std::size_t kTreeNodeBytes = 48;

// Value has a default constructor, `void merge(Value& other)`, and `size_t bytes() const`, the
// memory that it owns. The items are kept in the order of their insertion, so no result depends on
// the hash function. Used by one thread.
template <class Value>
class FrequentItems {
 public:
  struct Item {
    std::string key;
    // The key occurred between `count` and `count + error_max` times. `value` covers `count` rows.
    std::uint64_t count = 0;
    std::uint64_t error_max = 0;
    Value value = {};
  };
  using Items = std::deque<Item>;

  // Counts `count` occurrences of `key`, and calls `update` with its value.
  template <class Update>
  void add(std::string_view key, std::uint64_t count, const Update& update) {
    const Lookup lookup = lookup_of(key);
    Item* item = find(lookup);
    if (item == nullptr) item = &append(lookup, {.key = std::string(key), .error_max = error_max_});
    item->count += count;
    update_value(*item, update);
  }

  // Calls `update` with every value.
  template <class Update>
  void update_all(const Update& update) {
    for (Item& item : items_) update_value(item, update);
  }

  // Moves the items of `other` into this summary.
  void merge(FrequentItems& other) {
    if (items_.empty() && error_max_ == 0) return std::swap(*this, other);
    if (other.error_max_ > 0) {
      for (Item& item : items_) {
        if (other.find(other.lookup_of(item.key)) == nullptr) item.error_max += other.error_max_;
      }
    }
    for (Items rest = other.take_all(); !rest.empty(); rest.pop_front()) {
      Item& more = rest.front();
      const Lookup lookup = lookup_of(more.key);
      if (Item* const item = find(lookup)) {
        item->count += more.count;
        item->error_max += more.error_max;
        update_value(*item, [&](Value& value) { value.merge(more.value); });
      } else {
        append(lookup, std::move(more)).error_max += error_max_;
      }
    }
    error_max_ += other.error_max_;
  }

  // Evicts the rarest keys until bytes() is at most `bytes_max`, or only one key remains.
  void shrink_to(std::size_t bytes_max) {
    if (bytes_ <= bytes_max) return;
    const auto upper_bound = [this](std::uint32_t at) {
      return items_[at].count + items_[at].error_max;
    };
    std::vector<std::uint32_t> rarest(items_.size());
    std::iota(rarest.begin(), rarest.end(), 0U);
    std::ranges::sort(rarest, {}, [&](std::uint32_t at) { return std::pair(upper_bound(at), at); });
    std::vector<bool> evicted(items_.size());
    for (std::size_t i = 0; i + 1 < rarest.size() && bytes_ > bytes_max; ++i) {
      error_max_ = std::max(error_max_, upper_bound(rarest[i]));
      bytes_ -= bytes_of(items_[rarest[i]]);
      evicted[rarest[i]] = true;
    }
    Items rest = take_all();
    for (std::size_t at = 0; !rest.empty(); ++at, rest.pop_front()) {
      if (evicted[at]) continue;
      const Lookup lookup = lookup_of(rest.front().key);
      append(lookup, std::move(rest.front()));
    }
  }

  // Removes and returns all items. bytes() becomes 0.
  [[nodiscard]] Items take_all() {
    index_ = Index();
    bytes_ = 0;
    return std::exchange(items_, {});
  }

  [[nodiscard]] const Items& items() const { return items_; }
  // An upper bound for the occurrences of an absent key, and for the error of every item. 0 if
  // nothing was evicted.
  [[nodiscard]] std::uint64_t error_max() const { return error_max_; }
  // An estimate of the memory of the items.
  [[nodiscard]] std::size_t bytes() const { return bytes_; }

 private:
  // An element of the index. With the hash in it, the index grows without reading the items.
  struct Slot {
    std::uint32_t hash = 0;
    std::uint32_t position = 0;
  };
  struct Lookup {
    std::uint32_t hash = 0;
    std::string_view key;
    const Items* items = nullptr;
  };
  struct Hash {
    using is_transparent = void;  // NOLINT(readability-identifier-naming)
    std::size_t operator()(const auto& hashed) const { return hashed.hash; }
  };
  struct Equal {
    using is_transparent = void;  // NOLINT(readability-identifier-naming)
    bool operator()(const Slot& left, const Slot& right) const {
      return left.position == right.position;
    }
    bool operator()(const Lookup& lookup, const Slot& slot) const {
      return lookup.hash == slot.hash && lookup.key == (*lookup.items)[slot.position].key;
    }
  };
  using Index = boost::unordered_flat_set<Slot, Hash, Equal>;

  static std::size_t bytes_of(const Item& item) {
    // The index is between 44% and 88% full, and has two arrays while it grows.
    constexpr std::size_t kIndexBytes = 4 * sizeof(Slot);
    constexpr std::size_t kAllocationBytes = 16;
    const bool is_inline = item.key.size() <= std::string().capacity();
    return kIndexBytes + sizeof item + (is_inline ? 0 : kAllocationBytes + item.key.size()) +
           item.value.bytes();
  }

  [[nodiscard]] Lookup lookup_of(std::string_view key) const {
    return {.hash = static_cast<std::uint32_t>(std::hash<std::string_view>()(key)),
            .key = key,
            .items = &items_};
  }

  [[nodiscard]] Item* find(const Lookup& lookup) {
    const auto slot = index_.find(lookup);
    return slot == index_.end() ? nullptr : &items_[slot->position];
  }

  Item& append(const Lookup& lookup, Item item) {
    index_.insert({.hash = lookup.hash, .position = static_cast<std::uint32_t>(items_.size())});
    bytes_ += bytes_of(item);
    return items_.emplace_back(std::move(item));
  }

  template <class Update>
  void update_value(Item& item, const Update& update) {
    bytes_ -= item.value.bytes();
    update(item.value);
    bytes_ += item.value.bytes();
  }

  Items items_;
  Index index_;
  std::size_t bytes_ = 0;
  std::uint64_t error_max_ = 0;
};

}  // namespace lignum::query
