#include "raft/base/function.h"

#include <functional>
#include <utility>

namespace lignum {

MovableStorage::MovableStorage(MovableStorage&& other) noexcept { take(other); }

MovableStorage& MovableStorage::operator=(MovableStorage&& other) noexcept {
  // The old callable is destroyed last, because it may own `other` or this object.
  MovableStorage old;
  if (this != &other) {
    old.take(*this);
    take(other);
  }
  return *this;
}

void MovableStorage::throw_empty() { throw std::bad_function_call(); }

void MovableStorage::take(MovableStorage& other) noexcept {
  manage_ = std::exchange(other.manage_, nullptr);
  invoke_ = std::exchange(other.invoke_, nullptr);
  if (manage_ != nullptr) {
    manage_(Operation::kMove, &other.bytes_, &bytes_);
  } else if (invoke_ != nullptr) {
    bytes_ = other.bytes_;
  }
}

// NOLINTNEXTLINE(bugprone-copy-constructor-init,readability-redundant-member-init): GCC wants it.
CopyableStorage::CopyableStorage(const CopyableStorage& other) : MovableStorage() {
  if (other.manage_ == nullptr) {
    bytes_ = other.bytes_;
  } else {
    other.manage_(Operation::kCopy, &other.bytes_, &bytes_);
  }
  // These are set last, because the copy may throw.
  manage_ = other.manage_;
  invoke_ = other.invoke_;
}

// NOLINTNEXTLINE(bugprone-unhandled-self-assignment,cert-oop54-cpp): it assigns a copy.
CopyableStorage& CopyableStorage::operator=(const CopyableStorage& other) {
  *this = CopyableStorage(other);
  return *this;
}

}  // namespace lignum
