#include "net/rpc/connection.h"

#include <sys/poll.h>

#include <array>
#include <atomic>
#include <boost/asio/buffer.hpp>
#include <boost/asio/error.hpp>
#include <boost/asio/execution/context.hpp>
#include <boost/asio/execution_context.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/query.hpp>
#include <boost/system/error_code.hpp>
#include <chrono>
#include <cstddef>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "net/rpc/fair_cpu_scheduler.h"
#include "net/rpc/reactor_queue.h"
#include "net/wire/login_slots.h"
#include "net/wire/session.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"

namespace lignum::net {

namespace asio = boost::asio;
using asio::ip::tcp;
using boost::system::error_code;

namespace {

MonotonicTime steady_moment() {
  const auto now = std::chrono::steady_clock::now().time_since_epoch();
  return MonotonicTime(std::chrono::duration_cast<Duration>(now));
}

// True if the peer has closed or reset the connection, even if unread input precedes the end.
bool has_peer_closed(tcp::socket& socket) {
  pollfd polled{.fd = socket.native_handle(), .events = POLLRDHUP, .revents = 0};
  return ::poll(&polled, 1, 0) > 0;
}

// The scheduler of a reactor, which its io_context owns. It bypasses the ReactorQueue, because the
// sockets must be polled between any two of its rounds.
class TurnService final : public asio::execution_context::service {
 public:
  // NOLINTNEXTLINE(*-identifier-naming,*-non-const-global-variables): as Asio requires.
  static inline asio::execution_context::id id;

  explicit TurnService(asio::io_context& reactor)
      : service(reactor), scheduler([&reactor](FairCpuScheduler::Task task) {
          asio::post(reactor, std::move(task));
        }) {}
  void shutdown() override {}

  FairCpuScheduler scheduler;
};

asio::io_context& reactor_of(tcp::socket& socket) {
  asio::execution_context& context = asio::query(socket.get_executor(), asio::execution::context);
  // NOLINTNEXTLINE(cppcoreguidelines-pro-type-static-cast-downcast): every reactor is an
  // io_context.
  return static_cast<asio::io_context&>(context);
}

void run_in_turn(FairCpuScheduler& turns, const std::string& account, auto task) {
  auto turn = [&turns, account, task = std::move(task)]() mutable {
    const MonotonicTime start = steady_moment();
    task();
    turns.charge(account, steady_moment() - start);
  };
  turns.may_run(account) ? turn() : turns.wait(account, std::move(turn));
}

}  // namespace

void run_in_slice(asio::io_context& reactor, const std::string& account,
                  FairCpuScheduler::Task task) {
  run_in_turn(asio::use_service<TurnService>(reactor).scheduler, account, std::move(task));
}

Connection::Connection(tcp::socket socket, ConnectionInfo info, const SessionFactory& make_session,
                       ConnectionCounters& counters, MoveOnlyFunction<void()> on_closed)
    : socket_(std::move(socket)),
      turns_(asio::use_service<TurnService>(reactor_of(socket_)).scheduler),
      closed_(std::make_shared<std::atomic<bool>>(false)),
      info_(std::move(info)),
      make_session_(make_session),
      counters_(counters),
      on_closed_(std::move(on_closed)) {
  info_.closed = closed_;
  info_.turn_is_over = [this] {
    return steady_moment() - turn_start_ >= FairCpuScheduler::kQuantum;
  };
  info_.run_for = std::bind_front(&Connection::run_for, this);
}

Connection::~Connection() {
  closed_->store(true);
  if (session_) session_->close();
}

void Connection::start() {
  // A session calls this only before close(), which the destructor calls: this object still exists.
  session_ = make_session_(info_, [this, &tasks = ReactorQueue::of(reactor_of(socket_))] {
    tasks.post([weak = weak_from_this()] {
      if (const auto self = weak.lock()) self->pump();
    });
  });
  error_code ignored;
  socket_.set_option(tcp::no_delay(true), ignored);
  // TCP keepalive detects a peer that disappeared without closing the connection.
  socket_.set_option(asio::socket_base::keep_alive(true), ignored);
  error_code error;
  socket_.non_blocking(true, error);
  if (error) {
    close();
    return;
  }
  resume_reading();
}

void Connection::drain() {
  session_->drain();
  pump();
}

void Connection::close() {
  if (closed_->exchange(true)) return;
  error_code ignored;
  socket_.close(ignored);
  slot_.reset();
  session_->close();
  if (session_->broken()) counters_.connections_broken.fetch_add(1, std::memory_order_relaxed);
  on_closed_();
}

void Connection::on_tick(MonotonicTime now, const LoginSlots& logins, bool requires_login) {
  if (closed()) return;
  if (lingering_) {
    if (!linger_end_) linger_end_ = now + kLingerDeadline;
    if (now >= *linger_end_) close();
    return;
  }
  if (session_->on_tick(now) || misses_login(now, logins, requires_login)) {
    counters_.connections_stalled.fetch_add(1, std::memory_order_relaxed);
    close();
    return;
  }
  // A session at its limit does not read, so it would not see the end of the input until its long
  // polls expire. The connection stays open, because the unread input may contain appends.
  if (!session_->wants_read() && has_peer_closed(socket_)) session_->on_peer_closed();
  // Idle for a whole tick: cancel the pending read, which holds the buffer.
  if (!std::exchange(active_, false) && session_->holds_buffer() && reading_) {
    error_code ignored;
    socket_.cancel(ignored);
  }
}

bool Connection::misses_login(MonotonicTime now, const LoginSlots& logins, bool requires_login) {
  constexpr Duration kProvisionalDeadline = 2 * kSecond;
  if (session_->is_trusted() || !(requires_login || info_.provisional)) {
    slot_.reset();
    return false;
  }
  if (slot_) return now >= login_end_;
  login_end_ = now + (requires_login ? kLoginDeadline : kProvisionalDeadline);
  auto evict = [executor = socket_.get_executor(), weak = weak_from_this()] {
    asio::post(executor, [weak] {
      const auto self = weak.lock();
      if (self && !self->session_->is_trusted()) self->close();
    });
  };
  slot_ = logins.take(session_->buffer_bytes(), std::move(evict));
  return false;
}

void Connection::charge_buffers() {
  if (closed()) return;
  const std::size_t bytes = session_->buffer_bytes();
  if (slot_ && session_->is_trusted()) slot_.reset();
  if (slot_) return slot_->resize(bytes);
  if (!session_->charge_buffers(bytes)) close();
}

void Connection::resume_reading() {
  const bool wanted = lingering_ || (!pump_posted_ && session_->wants_read());
  if (reading_ || closed() || !wanted) return;
  reading_ = true;
  if (lingering_ || session_->holds_buffer()) return read();
  // An idle connection owns no buffer: it takes one when there is something to read.
  socket_.async_wait(tcp::socket::wait_read, [self = shared_from_this()](const error_code& error) {
    if (!error && !self->closed()) return self->read();
    if (error != asio::error::operation_aborted) self->close();
    self->reading_ = false;
    self->resume_reading();
  });
}

void Connection::read() {
  // These bytes are never examined, so the lingering connections of a reactor share them.
  thread_local std::array<std::byte, 1024> discarded;
  const std::span<std::byte> space = lingering_ ? discarded : session_->prepare();
  // A coroutine would allocate a frame for each read, because Asio's cache of frames does not
  // survive from one io_context::run_one() to the next.
  socket_.async_read_some(asio::buffer(space.data(), space.size()),
                          [self = shared_from_this()](const error_code& error, std::size_t bytes) {
                            self->on_read(error, bytes);
                            self->reading_ = false;
                            self->resume_reading();
                          });
}

void Connection::on_read(const error_code& error, std::size_t bytes) {
  if (closed()) return;
  if (error == asio::error::operation_aborted) {
    session_->release_idle();
    return charge_buffers();
  }
  if (error) {
    timed_out_ = error == asio::error::timed_out;
    close();
    return;
  }
  if (lingering_) return;
  active_ = true;
  counters_.bytes_received.fetch_add(bytes, std::memory_order_relaxed);
  session_->commit(bytes);
  pump();
}

void Connection::pump() {
  if (pump_posted_) return;
  turns_.may_run(session_->account()) ? take_turn() : pump_later();
}

void Connection::pump_later() {
  if (std::exchange(pump_posted_, true)) return;
  turns_.wait(session_->account(), [weak = weak_from_this()] {
    const auto self = weak.lock();
    if (!self) return;
    self->pump_posted_ = false;
    self->take_turn();
  });
}

void Connection::take_turn() {
  turn_start_ = steady_moment();
  const bool done = advance_session();
  if (const std::string_view account = session_->account(); !account.empty()) {
    turns_.charge(account, steady_moment() - turn_start_);
  }
  done ? resume_reading() : pump_later();
}

void Connection::run_for(const std::string& account, MoveOnlyFunction<void()> task) {
  run_in_turn(turns_, account, [weak = weak_from_this(), task = std::move(task)]() mutable {
    const auto self = weak.lock();
    if (self && !self->closed()) task();
  });
}

bool Connection::advance_session() {
  for (std::size_t round = 0; round < kRoundsMax; ++round) {
    // Input after the end is read and discarded, because a reset would discard the last replies.
    if (closed() || lingering_) return true;
    const bool more = session_->advance();
    const bool at_bound = !session_->wants_read();
    flush(more);
    charge_buffers();
    // Sending may have brought the session below a limit, unblocking requests that were already
    // read.
    const bool lifted = at_bound && !closed() && !lingering_ && session_->wants_read();
    if (!more && !lifted) return true;
    if (info_.turn_is_over()) break;
  }
  return false;
}

void Connection::flush(bool more) {
  if (writing_ || lingering_) return;
  while (write_some()) {
  }
  if (closed()) return;
  if (!more && session_->finished()) {
    linger();
  } else if (std::array<Bytes, 1> rest; session_->output(rest) > 0) {
    writing_ = true;
    socket_.async_wait(tcp::socket::wait_write,
                       [self = shared_from_this()](const error_code& error) {
                         self->writing_ = false;
                         if (error && error != asio::error::operation_aborted) self->close();
                         self->pump();
                       });
  }
}

bool Connection::write_some() {
  std::array<Bytes, kGatherMax> buffers;
  const std::size_t count = session_->output(buffers);
  if (count == 0) return false;
  gathered_.clear();
  for (const Bytes& buffer : std::span(buffers).first(count)) {
    gathered_.emplace_back(buffer.data(), buffer.size());
  }
  error_code error;
  const std::size_t bytes = socket_.write_some(gathered_, error);
  if (error == asio::error::would_block) return false;
  if (error) {
    timed_out_ = error == asio::error::timed_out;
    close();
    return false;
  }
  counters_.bytes_sent.fetch_add(bytes, std::memory_order_relaxed);
  session_->sent(bytes);
  return true;
}

void Connection::linger() {
  lingering_ = true;
  // Outstanding requests get no reply: the peer already knows that the connection is closing.
  session_->close();
  end_output();
  resume_reading();
}

void Connection::end_output() {
  error_code ignored;
  socket_.shutdown(tcp::socket::shutdown_send, ignored);
}

}  // namespace lignum::net
