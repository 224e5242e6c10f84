#pragma once

// Hash maps from strings to integer codes, for dictionary encoding.

#include <boost/unordered/unordered_flat_map.hpp>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "storage/text/secret_hash.h"

namespace lignum::columns {

// A sequence of borrowed texts, dictionary-encoded.
struct DistinctTexts {
  // In the order of their first occurrence.
  std::vector<std::string_view> texts;
  // For each element of the sequence, an index into `texts`.
  std::vector<std::uint64_t> numbers;
};
// The result is empty if there are more than `distinct_max` different texts.
[[nodiscard]] DistinctTexts distinct_texts(std::span<const std::string_view> sequence,
                                           std::size_t distinct_max);

// A map from strings to codes that owns its keys. Not thread-safe.
class StringTable {
 public:
  StringTable() = default;
  StringTable(StringTable&&) noexcept = default;
  StringTable(const StringTable&) = delete;

  [[nodiscard]] std::optional<std::uint32_t> find(std::string_view text) const {
    const auto found = codes_.find(text);
    return found == codes_.end() ? std::nullopt : std::optional(found->second);
  }
  // `text` must not be in the table.
  void insert(std::string_view text, std::uint32_t code) {
    codes_.emplace(texts_.emplace_back(text), code);
  }
  // Returns the keys in the order of their insertion.
  [[nodiscard]] const std::deque<std::string>& texts() const { return texts_; }
  [[nodiscard]] std::size_t size() const { return texts_.size(); }

 private:
  // A deque never moves its elements.
  std::deque<std::string> texts_;
  boost::unordered_flat_map<std::string_view, std::uint32_t, SecretHash> codes_;
};

}  // namespace lignum::columns
