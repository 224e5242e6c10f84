#pragma once

// The memory for the vectors of one block.

#include <cstddef>
#include <memory>
#include <memory_resource>
#include <span>
#include <string_view>
#include <type_traits>
#include <utility>

#include "raft/base/error.h"
#include "storage/format/compression.h"

namespace lignum::query {

// Allocates memory that is freed all at once. Used by one thread at a time.
class Arena {
 public:
  // `check` may be empty. It receives a bound for the total before that grows, and its error is
  // returned by the method that needed the memory.
  explicit Arena(MemoryCheck check = {}) : check_(std::move(check)) {}

  // Returns value-initialized elements, which are valid until reset().
  template <class T>
  [[nodiscard]] Result<std::span<T>> allocate(std::size_t count) {
    static_assert(std::is_trivially_destructible_v<T>);
    TRY(reserve(count * sizeof(T)));
    bytes_ += count * sizeof(T);
    T* const first = static_cast<T*>(memory_.allocate(count * sizeof(T), alignof(T)));
    std::uninitialized_value_construct_n(first, count);
    return std::span(first, count);
  }
  [[nodiscard]] Result<std::string_view> copy(std::string_view text) {
    TRY_ASSIGN(bytes, allocate<char>(text.size()));
    text.copy(bytes.data(), bytes.size());
    return std::string_view(bytes.data(), bytes.size());
  }

  // Checks that the caller may briefly use `scratch` bytes besides those of the arena.
  [[nodiscard]] Result<void> reserve(std::size_t scratch) {
    const std::size_t needed = bytes_ + scratch;
    if (!check_ || needed <= granted_) return {};
    TRY(check_(needed + needed / 4));
    granted_ = needed + needed / 4;
    return {};
  }

  void reset() {
    memory_.release();
    bytes_ = 0;
    granted_ = 0;
  }
  [[nodiscard]] std::size_t bytes() const { return bytes_; }

 private:
  MemoryCheck check_;
  std::pmr::monotonic_buffer_resource memory_;
  std::size_t bytes_ = 0;
  std::size_t granted_ = 0;
};

}  // namespace lignum::query
