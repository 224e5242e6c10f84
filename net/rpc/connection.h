#pragma once

// A TCP connection that moves bytes between a socket and its Session, the object that implements
// the protocol (net/wire/session.h). A connection stays on one reactor. It shares that thread with
// other connections by working in short turns (fair_cpu_scheduler.h).

#include <atomic>
#include <boost/asio/buffer.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/system/error_code.hpp>
#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "net/rpc/fair_cpu_scheduler.h"
#include "net/wire/login_slots.h"
#include "net/wire/session.h"
#include "raft/base/function.h"
#include "raft/base/time.h"

namespace lignum::net {

// Created by a ListenerReactor, and also kept alive by its own pending operations. All methods are
// called on the reactor. At most two operations are pending: a read while the session wants to
// read, and a wait while the socket's send buffer is full. Output is written immediately, with as
// few system calls as possible. The session checks deadlines at each tick. Closing the socket
// cancels all waits.
//
// The peer must still receive the last bytes of a finished session, so it is sent a FIN and has
// kLingerDeadline to read them. A plain close() could cause a reset that discards them.
class Connection : public std::enable_shared_from_this<Connection> {
 public:
  static constexpr Duration kLingerDeadline = 1 * kSecond;

  // Sets `info.closed`. `on_closed` is called once, on the reactor, possibly during an iteration
  // over the connections, so it must not remove the connection.
  Connection(boost::asio::ip::tcp::socket socket, ConnectionInfo info,
             const SessionFactory& make_session, ConnectionCounters& counters,
             MoveOnlyFunction<void()> on_closed);
  ~Connection();
  Connection(const Connection&) = delete;
  Connection& operator=(const Connection&) = delete;

  // Creates the session and begins to read. Must be called before any other method.
  void start();
  // Tells the session to finish its outstanding work and to accept nothing new.
  void drain();
  // Closes the sending half of the socket. Reading continues.
  void end_output();
  // Closes the socket immediately. Idempotent.
  void close();
  // Checks deadlines and releases the memory of idle connections. If `requires_login`, a session
  // that is not trusted (its peer has not authenticated) occupies one of the limited slots in
  // `logins`, and is closed unless it becomes trusted within kLoginDeadline.
  void on_tick(MonotonicTime now, const LoginSlots& logins, bool requires_login);
  [[nodiscard]] bool closed() const { return closed_->load(std::memory_order_relaxed); }
  // True if the kernel has ended the connection because the peer acknowledged nothing.
  [[nodiscard]] bool timed_out() const { return timed_out_; }

 private:
  static constexpr std::size_t kGatherMax = 64;
  // How often the session advances before it yields to other connections of the reactor.
  static constexpr std::size_t kRoundsMax = 16;

  // True if the session has missed its deadline to become trusted.
  [[nodiscard]] bool misses_login(MonotonicTime now, const LoginSlots& logins, bool requires_login);
  // Charges the buffers to the login slot or the client. Closes the connection if they do not fit.
  void charge_buffers();

  // Starts a read, unless one is pending or the session accepts no input.
  void resume_reading();
  void read();
  void on_read(const boost::system::error_code& error, std::size_t bytes);
  // Calls take_turn(), now or when the session's user is next given time on the reactor.
  void pump();
  void pump_later();
  // Advances the session and sends its output. If the session has more to do, calls pump_later().
  void take_turn();
  // See ConnectionInfo::run_for.
  void run_for(const std::string& account, MoveOnlyFunction<void()> task);
  // Returns false if the session has more to do.
  [[nodiscard]] bool advance_session();
  // Writes as much as the socket accepts. Closes a finished session, unless it has `more` to do.
  void flush(bool more);
  // Returns false if the socket accepts no more, or is closed.
  [[nodiscard]] bool write_some();
  void linger();

  boost::asio::ip::tcp::socket socket_;
  FairCpuScheduler& turns_;
  // Start time of the current turn.
  MonotonicTime turn_start_;
  std::shared_ptr<std::atomic<bool>> closed_;
  ConnectionInfo info_;
  const SessionFactory& make_session_;
  ConnectionCounters& counters_;
  MoveOnlyFunction<void()> on_closed_;
  std::unique_ptr<Session> session_;
  std::vector<boost::asio::const_buffer> gathered_;
  bool reading_ = false;
  bool writing_ = false;
  bool timed_out_ = false;
  // pump_later() has queued a turn; nothing is read before it.
  bool pump_posted_ = false;
  // Everything was sent; what the peer still sends is discarded.
  bool lingering_ = false;
  std::optional<MonotonicTime> linger_end_;
  // Held while the session has to become trusted, which must happen by login_end_.
  std::optional<LoginSlots::Slot> slot_;
  MonotonicTime login_end_;
  // Bytes arrived since the last tick.
  bool active_ = false;
};

// Runs `task` in the time slice that `account` shares with its connections on `reactor`: at once,
// or after the turns of other accounts if the slice is used up. Called on that reactor.
void run_in_slice(boost::asio::io_context& reactor, const std::string& account,
                  FairCpuScheduler::Task task);

}  // namespace lignum::net
