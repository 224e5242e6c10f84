#pragma once

// Protocol-independent accounting of what one client connection holds of the node's pools. A pool
// (Budget) is a resource, such as memory, that users share fairly, and a grant is a reservation in
// a pool. The session of a connection, which implements its protocol, uses this class to reserve
// memory before it reads a request.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"

namespace lignum::net {

// The identity of a client, as far as the node has verified it.
struct Identity {
  enum class Kind : std::uint8_t {
    // A login is required, and no key has been verified.
    kUnauthenticated,
    // No login is required.
    kAnonymous,
    kUser,
    // The client has the cluster token (the shared secret that grants full access).
    kToken,
    // A node's own client. Each request is charged to the user that it acts for.
    kInternal,
  };

  Kind kind = Kind::kAnonymous;
  // The name that is charged: the user's name, or the client's IP address in a cluster without
  // users.
  std::string name{};

  // The reactor_account() of the nodes' internal clients, which carry the requests of many users.
  static constexpr std::string_view kInternalAccount = "(internal)";

  // Returns the account that is charged for the client's CPU time on its reactor. Clients that have
  // yet to log in share one account.
  [[nodiscard]] std::string_view reactor_account() const {
    if (kind == Kind::kInternal) return kInternalAccount;
    return kind == Kind::kUnauthenticated ? "(unauthenticated)" : std::string_view(name);
  }

  friend bool operator==(const Identity&, const Identity&) = default;
};

// Owned by a session and used on its reactor. Holds the user's unit of the connections pool, and
// the memory of the request being received, of unsent replies, and of the connection's buffers.
class SessionResources {
 public:
  // An append exists once as received, and up to twice more on its way to the disk.
  static constexpr std::size_t kCopies = 3;
  // Fixed overhead of every request, including a small reply.
  static constexpr std::size_t kRequestBytes = std::size_t{2} << 10;

  // `budgets` must outlive all calls. `wake` is called on any thread, possibly after this object
  // was destroyed, when reserve() should be called again.
  SessionResources(const Budgets& budgets, CopyableFunction<void()> wake);

  // Charges all later requests to `identity`. kOverloaded, and no change, if that user already has
  // its full share of the connections.
  [[nodiscard]] Result<void> set_identity(Identity identity);
  [[nodiscard]] const Identity& identity() const { return identity_; }
  [[nodiscard]] bool is(Identity::Kind kind) const { return identity_.kind == kind; }
  // Budgets::internal_memory for an internal connection, otherwise Budgets::memory.
  [[nodiscard]] const Budget& memory() const;

  // Reserves `bytes` for the next request. False while that has to wait: stop reading, and repeat
  // the call after `wake`. An internal connection does not wait but takes the bytes beyond its
  // share, unless its pool is already over its size. kTooLarge if the request can never fit.
  [[nodiscard]] Result<bool> reserve(Account::Direction direction, std::size_t bytes);
  [[nodiscard]] bool waiting() const { return waiting_; }
  // True once the current wait has lasted for `limit`. Called at each tick.
  [[nodiscard]] bool has_waited(MonotonicTime now, Duration limit);
  // Ends the reservation and returns its grant, which has no pool if nothing was reserved.
  [[nodiscard]] Grant take();

  // Keeps `memory`, which covers `bytes` of the output, until the output was sent up to `end`.
  void hold_reply(std::shared_ptr<Grant> memory, std::size_t bytes, std::uint64_t end);
  // The output was sent up to `position`, which counts bytes since the connection opened.
  void sent(std::uint64_t position);
  // The part of `output_bytes` that no grant covers.
  [[nodiscard]] std::size_t uncovered(std::size_t output_bytes) const;

  // Charges the client for `bytes` of connection buffers in total. Returns false if that exceeds
  // the client's share; the caller must then close the connection.
  [[nodiscard]] bool charge_buffers(std::size_t bytes);
  // Returns to the pool whatever exceeds the amount of the last charge_buffers(). Called at each
  // tick, so that busy connections rarely take the pool's lock.
  void settle_buffers();

 private:
  struct HeldReply {
    std::shared_ptr<Grant> memory;
    std::size_t bytes = 0;
    std::uint64_t end = 0;
  };

  const Budgets& budgets_;
  // Shared with the pool, so that a reservation need not allocate a copy.
  const std::shared_ptr<const CopyableFunction<void()>> wake_;
  Identity identity_;
  Grant connection_;
  std::optional<Grant> request_;
  bool waiting_ = false;
  std::optional<MonotonicTime> waiting_since_;
  std::deque<HeldReply> replies_;
  std::size_t reply_bytes_ = 0;
  std::optional<Grant> buffers_;
  // At the last call of charge_buffers().
  std::size_t buffer_bytes_ = 0;
};

}  // namespace lignum::net
