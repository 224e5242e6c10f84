#pragma once

// A map from the keys of rows to their count and an aggregate, which evicts the rarest keys when it
// is too large. It is a Misra-Gries summary that keeps each key's own error, as in lossy counting
// (Manku and Motwani, VLDB 2002). Errors add up in a merge (Agarwal et al., PODS 2012).

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <utility>
#include <vector>

namespace lignum::query {

// The overhead of a node of std::map or std::set, including the allocator's header.
inline constexpr std::size_t kTreeNodeBytes = 48;

// Key and Value have `size_t bytes() const`, the memory that they own. Value also has a default
// constructor and `void merge(Value& other)`. Used by one thread.
template <class Key, class Value>
class FrequentItems {
 public:
  struct Item {
    // The key occurred between `count` and `count + error_max` times. `value` covers `count` rows.
    std::uint64_t count = 0;
    std::uint64_t error_max = 0;
    Value value = {};
  };
  using Map = std::map<Key, Item>;
  // Owns a key() and its mapped() Item.
  using Entry = Map::node_type;

  // Counts `count` occurrences of `key`, and calls `update` with its value.
  template <class Update>
  void add(Key key, std::uint64_t count, const Update& update) {
    const auto [entry, is_new] = items_.try_emplace(std::move(key));
    Item& item = entry->second;
    if (is_new) {
      item.error_max = error_max_;
      bytes_ += bytes_of(*entry);
    }
    item.count += count;
    update_value(item, update);
  }

  // Calls `update` with every value.
  template <class Update>
  void update_all(const Update& update) {
    for (auto& [key, item] : items_) update_value(item, update);
  }

  // Moves the items of `other` into this summary.
  void merge(FrequentItems& other) {
    if (other.error_max_ > 0) {
      for (auto& [key, item] : items_) {
        if (!other.items_.contains(key)) item.error_max += other.error_max_;
      }
    }
    while (!other.items_.empty()) {
      auto inserted = items_.insert(other.items_.extract(other.items_.begin()));
      Item& item = inserted.position->second;
      if (inserted.inserted) {
        item.error_max += error_max_;
        bytes_ += bytes_of(*inserted.position);
        continue;
      }
      Item& more = inserted.node.mapped();
      item.count += more.count;
      item.error_max += more.error_max;
      update_value(item, [&](Value& value) { value.merge(more.value); });
    }
    error_max_ += other.error_max_;
    other.bytes_ = 0;
  }

  // Evicts the rarest keys until bytes() is at most `bytes_max`, or only one key remains.
  void shrink_to(std::size_t bytes_max) {
    if (bytes_ <= bytes_max) return;
    using Position = Map::iterator;
    const auto upper_bound = [](Position at) { return at->second.count + at->second.error_max; };
    std::vector<Position> rarest;
    rarest.reserve(items_.size());
    for (auto at = items_.begin(); at != items_.end(); ++at) rarest.push_back(at);
    std::ranges::sort(rarest, {}, upper_bound);
    for (const Position at : rarest) {
      if (bytes_ <= bytes_max || items_.size() == 1) break;
      error_max_ = std::max(error_max_, upper_bound(at));
      bytes_ -= bytes_of(*at);
      items_.erase(at);
    }
  }

  // Removes and returns all items, ordered by key. bytes() becomes 0.
  [[nodiscard]] std::vector<Entry> take_all() {
    std::vector<Entry> entries;
    entries.reserve(items_.size());
    while (!items_.empty()) entries.push_back(items_.extract(items_.begin()));
    bytes_ = 0;
    return entries;
  }

  [[nodiscard]] const Map& items() const { return items_; }
  // An upper bound for the occurrences of an absent key, and for the error of every item. 0 if
  // nothing was evicted.
  [[nodiscard]] std::uint64_t error_max() const { return error_max_; }
  // An estimate of the memory of the items.
  [[nodiscard]] std::size_t bytes() const { return bytes_; }

 private:
  static std::size_t bytes_of(const Map::value_type& entry) {
    return kTreeNodeBytes + sizeof entry + entry.first.bytes() + entry.second.value.bytes();
  }

  template <class Update>
  void update_value(Item& item, const Update& update) {
    bytes_ -= item.value.bytes();
    update(item.value);
    bytes_ += item.value.bytes();
  }

  Map items_;
  std::size_t bytes_ = 0;
  std::uint64_t error_max_ = 0;
};

}  // namespace lignum::query
