#pragma once

// One connection of the HTTP server, as its I/O thread sees it: reads, writes and waits with
// deadlines, and the account (a user or a client address) that is charged for its share of the
// node's bounded resource pools.
//
// A connection is always in one of two states. Without an account it holds a login slot, one of a
// limited number of places for unauthenticated connections. The connection then ends after
// net::kLoginDeadline, or earlier if newer connections evict it. With an account it holds a unit of
// the connection pool, and its buffers count in the memory pool.

#include <boost/asio/awaitable.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/steady_timer.hpp>
#include <chrono>
#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "net/rpc/fair_cpu_scheduler.h"
#include "net/tls/tls_engine.h"
#include "net/wire/login_slots.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "server/http/transport.h"

namespace lignum::server::http {

// Posts tasks to one I/O thread. The resource pools outlive the server, and may call back after it
// has stopped; such tasks are dropped. Thread-safe.
class TaskQueue {
 public:
  explicit TaskQueue(boost::asio::io_context& io) : io_(&io) {}

  void post(MoveOnlyFunction<void()> task) EXCLUDES(mutex_);
  // Must be called before the io_context is destroyed.
  void close() EXCLUDES(mutex_);

 private:
  Mutex mutex_;
  boost::asio::io_context* io_ GUARDED_BY(mutex_);
};

// A client's socket with its TLS state and input buffer. Owned through a shared_ptr by the
// coroutine that serves it. Used on its I/O thread only.
class Connection : public std::enable_shared_from_this<Connection> {
 public:
  using Clock = std::chrono::steady_clock;

  // `budgets` outlives the connection, and `scheduler` all calls. Call charge_to() or
  // clear_account() before anything else. `origin` names the client's network, and no account.
  Connection(boost::asio::ip::tcp::socket socket, std::string origin, const net::Budgets& budgets,
             net::FairCpuScheduler& scheduler, std::shared_ptr<TaskQueue> tasks);

  // Charges the connection to a user or address, and lifts the login deadline. Never waits.
  // kOverloaded if that account's share is in use; the connection is then unchanged.
  [[nodiscard]] Result<void> charge_to(const std::string& name);
  // Takes a login slot and starts the login deadline, unless the connection has one already.
  void clear_account();
  // Moves the login deadline, if the connection has one. It can still be evicted.
  void extend_login_deadline(Clock::time_point deadline) {
    if (slot_) login_deadline_ = deadline;
  }
  // Charges the buffered input, and `bytes` for the parsed head of the current request. Errors:
  // kTooLarge or kOverloaded.
  [[nodiscard]] Result<void> charge_head(std::size_t bytes);

  // Returns the first byte that the client sends, without consuming it. Empty if none arrives.
  [[nodiscard]] boost::asio::awaitable<std::optional<char>> peek(Clock::time_point deadline);
  void start_tls(std::unique_ptr<net::TlsEngine> engine);

  // Received plaintext. The caller erases what it has consumed.
  [[nodiscard]] std::string& input() { return input_; }
  // These return false if the connection is lost or evicted, or a deadline has passed.
  // Appends to input(); see Transport::read().
  [[nodiscard]] boost::asio::awaitable<bool> receive(std::size_t bytes_max,
                                                     Clock::time_point deadline);
  [[nodiscard]] boost::asio::awaitable<bool> send(std::string_view bytes,
                                                  Clock::time_point deadline);
  // Ends the output. `linger`: discards input for this long, because closing a socket with unread
  // input resets the connection, and the client may then lose the reply.
  [[nodiscard]] boost::asio::awaitable<void> close(Clock::duration linger);

  // Makes the pending receive() fail, unless input has arrived.
  void end_if_silent();

  // Call this before costly work. Waits for the account's time slice, and fails like receive().
  [[nodiscard]] boost::asio::awaitable<bool> yield(Clock::time_point deadline);
  // Returns true as soon as `condition` holds; false at the deadline or after an eviction. The
  // condition is evaluated again whenever a waker() is called.
  [[nodiscard]] boost::asio::awaitable<bool> wait_until(CopyableFunction<bool()> condition,
                                                        Clock::time_point deadline);
  // Returns a function that makes wait_until() check its condition. It may be called from any
  // thread, also after the connection was destroyed.
  [[nodiscard]] CopyableFunction<void()> waker();

  // For the Exchange. A worker may use both while the I/O thread waits for it.
  [[nodiscard]] int socket() const { return transport_.socket(); }
  [[nodiscard]] net::TlsEngine* tls() const { return tls_.get(); }

 private:
  // These suffice for a head of 8 KiB.
  static constexpr int kFirstReads = 4;

  [[nodiscard]] std::size_t footprint() const;
  // Waits until a transfer that ended with `status` can be repeated. After a successful one it
  // only yields, so that a fast client cannot monopolize the thread.
  [[nodiscard]] boost::asio::awaitable<bool> resume_after(Transport::Status status,
                                                          Clock::time_point deadline);
  // The name of the time slice: the account, or else one of two for the origin. A new client behind
  // a proxy must be able to name its user without waiting for the connections that have named none.
  [[nodiscard]] std::string slice() const;
  // Resumes in slice(), which pays for all that the coroutine does until it is suspended again.
  [[nodiscard]] boost::asio::awaitable<void> take_turn();

  const std::string origin_;
  const net::Budgets& budgets_;
  net::FairCpuScheduler& scheduler_;
  const std::shared_ptr<TaskQueue> tasks_;
  // Either the slot, or the account and its reservations in the connection and memory pools.
  std::optional<net::LoginSlots::Slot> slot_;
  Clock::time_point login_deadline_ = Clock::time_point::max();
  bool evicted_ = false;
  std::string account_;
  net::Grant unit_;
  net::Grant memory_;
  std::size_t head_bytes_ = 0;

  boost::asio::ip::tcp::socket socket_;
  boost::asio::steady_timer timer_;
  bool socket_ready_ = false;
  // The connection is new until it has had these reads of plaintext, or sends or yields.
  int first_reads_left_ = kFirstReads;
  std::unique_ptr<net::TlsEngine> tls_;
  Transport transport_;
  std::string input_;
};

}  // namespace lignum::server::http
