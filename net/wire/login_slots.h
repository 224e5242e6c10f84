#pragma once

// The limits for connections that have not authenticated yet, on all ports of a node.
//
// These connections belong to no known user, so the per-user limits (resource_budget.h) cannot
// apply to them. Instead, each occupies one of a fixed number of slots, and their buffers share a
// fixed number of bytes. A new connection is never refused: it evicts the oldest ones. A legitimate
// client therefore fails only if all slots turn over during its login.

#include <cstddef>
#include <cstdint>
#include <memory>

#include "raft/base/function.h"
#include "raft/base/time.h"

namespace lignum::net {

// The time in which a connection must authenticate.
inline constexpr Duration kLoginDeadline = 5 * kSecond;
// The largest message or body that a connection may send before it has authenticated.
inline constexpr std::size_t kUnauthenticatedBytesMax = std::size_t{16} << 10;
// The most HTTP connections that are accepted but not served yet: the kernel's default backlog.
inline constexpr std::size_t kHttpBacklogMax = 4096;

// A handle: copies refer to the same slots. Safe from any thread.
class LoginSlots {
  struct State;

 public:
  struct Options {
    // At least 1.
    std::size_t slots = 1024;
    // The limit for the buffers of all slots together.
    std::size_t bytes = std::size_t{16} << 20;
  };

  struct Usage {
    std::size_t slots = 0;
    std::size_t bytes = 0;
    // Total since the start.
    std::uint64_t evictions = 0;
  };

  // Must make the connection close soon. Called at most once, without a lock, on the thread of the
  // connection that caused the eviction, and possibly after the slot was destroyed. It should
  // therefore only post a task, through a weak pointer.
  using Evict = MoveOnlyFunction<void()>;

  // The slot of one connection. Destroy it when the connection authenticates or closes.
  class Slot {
   public:
    Slot(Slot&&) noexcept = default;
    Slot& operator=(Slot&& other) noexcept;
    Slot(const Slot&) = delete;
    Slot& operator=(const Slot&) = delete;
    ~Slot();

    // Changes the bytes that the connection buffers. May evict the oldest connections, including
    // this one. Does nothing after an eviction.
    void resize(std::size_t bytes);

   private:
    friend class LoginSlots;
    Slot(std::shared_ptr<State> state, std::uint64_t number);

    std::shared_ptr<State> state_;
    std::uint64_t number_;
  };

  LoginSlots();
  explicit LoginSlots(Options options);

  // Returns a slot for a connection that buffers up to `bytes`. Evicts the oldest connections while
  // there are too many slots or bytes.
  [[nodiscard]] Slot take(std::size_t bytes, Evict evict) const;

  [[nodiscard]] const Options& options() const;
  [[nodiscard]] Usage usage() const;

 private:
  std::shared_ptr<State> state_;
};

}  // namespace lignum::net
