#pragma once

// A reference-counted byte buffer, such as the record batch of an entry. Copies and slices share
// the bytes and keep them alive. Shared bytes are immutable, so any thread may read them.

#include <cstddef>
#include <memory>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

namespace lignum {

using Bytes = std::span<const std::byte>;

// Views the bytes as characters, without copying or validating them.
[[nodiscard]] inline std::string_view as_text(Bytes bytes) {
  return {reinterpret_cast<const char*>(bytes.data()), bytes.size()};
}

class Payload {
 public:
  Payload() = default;
  // Takes the vector's bytes without copying them.
  explicit Payload(std::vector<std::byte> bytes) {
    auto held = std::make_shared<std::vector<std::byte>>(std::move(bytes));
    view_ = *held;
    exclusive_data_ = held->data();
    owner_ = std::move(held);
  }
  // `owner` keeps the bytes of `view` alive.
  Payload(std::shared_ptr<const void> owner, Bytes view) : owner_(std::move(owner)), view_(view) {}

  // Wraps `part` of `buffer`. No other code may read or write that range afterwards.
  [[nodiscard]] static Payload from_exclusive_range(std::shared_ptr<void> buffer,
                                                    std::span<std::byte> part) {
    // A separate reference count lets unshare() detect whether this range is shared.
    Payload payload(std::make_shared<std::shared_ptr<void>>(std::move(buffer)), part);
    payload.exclusive_data_ = part.data();
    return payload;
  }
  [[nodiscard]] static Payload copy_of(Bytes bytes) {
    return Payload(std::vector<std::byte>(bytes.begin(), bytes.end()));
  }

  [[nodiscard]] Bytes bytes() const { return view_; }
  [[nodiscard]] std::size_t size() const { return view_.size(); }
  [[nodiscard]] bool empty() const { return view_.empty(); }
  // Precondition: offset + length <= size().
  [[nodiscard]] Payload slice(std::size_t offset, std::size_t length) const {
    return Payload(owner_, view_.subspan(offset, length));
  }

  // Returns the bytes for modification, copying them first unless this Payload is their only owner
  // (copy-on-write). Valid until this Payload is copied or sliced.
  [[nodiscard]] std::span<std::byte> unshare() {
    if (exclusive_data_ == nullptr || owner_.use_count() != 1) *this = copy_of(view_);
    return {exclusive_data_, view_.size()};
  }

 private:
  std::shared_ptr<const void> owner_;
  Bytes view_;
  // The start of view_ if these bytes are reachable only through owner_; otherwise null.
  std::byte* exclusive_data_ = nullptr;
};

}  // namespace lignum
