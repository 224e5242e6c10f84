#pragma once

// Hash maps from strings to integer codes, for dictionary encoding.

#include <boost/unordered/unordered_flat_map.hpp>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <optional>
#include <string>
#include <string_view>

namespace lignum::columns {

// The keys are borrowed.
using CodeMap =
    boost::unordered_flat_map<std::string_view, std::uint32_t, std::hash<std::string_view>>;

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
  CodeMap codes_;
};

}  // namespace lignum::columns
