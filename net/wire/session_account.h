#pragma once

// Protocol-independent accounting of what one client connection holds of the node's pools.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "net/wire/budget.h"
#include "raft/base/error.h"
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
    // Has the cluster's token.
    kToken,
    // A node's own client. Each request is charged to the user that it acts for.
    kInternal,
  };

  Kind kind = Kind::kAnonymous;
  // See Account::name.
  std::string name{};

  // The reactor account of the nodes' internal clients, which carry the requests of many users.
  static constexpr std::string_view kInternalAccount = "(internal)";

  // For Session::account(). Clients that have not logged in share one.
  [[nodiscard]] std::string_view reactor_account() const {
    if (kind == Kind::kInternal) return kInternalAccount;
    return kind == Kind::kUnauthenticated ? "(unauthenticated)" : std::string_view(name);
  }

  friend bool operator==(const Identity&, const Identity&) = default;
};

// Owned by a session and used on its reactor. Holds the user's unit of the connections pool, and
// the memory of the request being received, of unsent replies, and of the connection's buffers.
class SessionAccount {
 public:
  // An append exists once as received, and up to twice more on its way to the disk.
  static constexpr std::size_t kCopies = 3;
  // Fixed overhead of every request, including a small reply.
  static constexpr std::size_t kRequestBytes = std::size_t{2} << 10;

  // `budgets` must outlive all calls. `wake` is called on any thread, possibly after this object
  // was destroyed, when reserve() should be called again.
  SessionAccount(const Budgets& budgets, std::function<void()> wake);

  // Charges all later requests to `identity`. kOverloaded, and no change, if that user has its
  // share of the connections.
  [[nodiscard]] Result<void> set_identity(Identity identity);
  [[nodiscard]] const Identity& identity() const { return identity_; }
  [[nodiscard]] bool is(Identity::Kind kind) const { return identity_.kind == kind; }
  // Budgets::internal_memory for an internal connection, otherwise Budgets::memory.
  [[nodiscard]] const Budget& memory() const;

  // Reserves `bytes` for the next request. False while that has to wait: stop reading, and repeat
  // the call after `wake`. Internal connections overdraw instead, unless their pool is overdrawn
  // already. kTooLarge if the request can never fit.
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

  // See Session::charge_buffers().
  [[nodiscard]] bool charge_buffers(std::size_t bytes);
  // Returns the memory of buffers that were freed since. Called at each tick, so that busy
  // connections rarely take the pool's lock.
  void settle_buffers();

 private:
  struct HeldReply {
    std::shared_ptr<Grant> memory;
    std::size_t bytes = 0;
    std::uint64_t end = 0;
  };

  const Budgets& budgets_;
  const std::function<void()> wake_;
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
