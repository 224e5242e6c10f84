#pragma once

// A growable FIFO ring buffer. Unlike std::deque, it allocates only when it exceeds its previous
// maximum size.

#include <algorithm>
#include <cstddef>
#include <utility>
#include <vector>

#include "raft/base/check.h"

namespace lignum::raft {

// T is cheap to create and copy. Removed elements stay in memory until they are overwritten.
template <class T>
class RingBuffer {
 public:
  [[nodiscard]] std::size_t size() const { return size_; }
  [[nodiscard]] bool empty() const { return size_ == 0; }

  // `position` counts from the front and is in range (CHECKed). So front() and back() need an
  // element.
  [[nodiscard]] const T& at(std::size_t position) const {
    CHECK(position < size_);
    return slots_[(first_ + position) % slots_.size()];
  }
  [[nodiscard]] const T& front() const { return at(0); }
  [[nodiscard]] const T& back() const { return at(size_ - 1); }

  void push_back(T value) {
    if (size_ == slots_.size()) grow();
    slots_[(first_ + size_) % slots_.size()] = std::move(value);
    ++size_;
  }
  void pop_front() {
    CHECK(size_ > 0);
    first_ = (first_ + 1) % slots_.size();
    --size_;
  }
  void clear() {
    first_ = 0;
    size_ = 0;
  }

 private:
  static constexpr std::size_t kSlotsMin = 8;

  void grow() {
    // Move the oldest element to the first slot, so that the new slots follow the newest one.
    std::ranges::rotate(slots_, slots_.begin() + static_cast<std::ptrdiff_t>(first_));
    first_ = 0;
    slots_.resize(std::max(kSlotsMin, 2 * slots_.size()));
  }

  std::vector<T> slots_;
  std::size_t first_ = 0;
  std::size_t size_ = 0;
};

}  // namespace lignum::raft
