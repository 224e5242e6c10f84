#include "server/http/connection.h"

#include <netinet/in.h>  // IWYU pragma: keep
#include <netinet/tcp.h>
#include <sys/socket.h>

#include <algorithm>
#include <boost/asio/as_tuple.hpp>
#include <boost/asio/async_result.hpp>
#include <boost/asio/awaitable.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/use_awaitable.hpp>
#include <boost/system/error_code.hpp>
#include <cerrno>
#include <chrono>
#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "net/rpc/fair_cpu_scheduler.h"
#include "net/tls/tls_engine.h"
#include "net/wire/login_slots.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "server/http/transport.h"

namespace lignum::server::http {

namespace {

namespace asio = boost::asio;
using boost::asio::ip::tcp;
using Status = Transport::Status;

// The object, its coroutines and a head of the usual size.
constexpr std::size_t kConnectionBytes = std::size_t{8} << 10;
// The state of OpenSSL, and one record.
constexpr std::size_t kTlsBytes = std::size_t{36} << 10;
// Buffers are charged in steps, so that most requests do not change the charge.
constexpr std::size_t kChargeStep = std::size_t{4} << 10;
// Enough for the largest head, unless it has thousands of tiny fields.
constexpr std::size_t kSlotBytesMax = std::size_t{256} << 10;
// How much the kernel queues for a client that does not read; its default is several MiB.
constexpr int kUnsentBytesBeforeLogin = 16 << 10;
constexpr int kUnsentBytes = 128 << 10;

void limit_unsent(int socket, int bytes) {
  ::setsockopt(socket, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &bytes, sizeof(bytes));
}

}  // namespace

void TaskQueue::post(MoveOnlyFunction<void()> task) {
  const MutexLock lock(mutex_);
  if (io_ != nullptr) asio::post(*io_, std::move(task));
}

void TaskQueue::close() {
  const MutexLock lock(mutex_);
  io_ = nullptr;
}

Connection::Connection(tcp::socket socket, std::string origin, const net::Budgets& budgets,
                       net::FairCpuScheduler& scheduler, std::shared_ptr<TaskQueue> tasks)
    : origin_(std::move(origin)),
      budgets_(budgets),
      scheduler_(scheduler),
      tasks_(std::move(tasks)),
      socket_(std::move(socket)),
      timer_(socket_.get_executor()),
      transport_(socket_.native_handle(), nullptr) {
  boost::system::error_code ignored;
  socket_.set_option(tcp::no_delay(true), ignored);
}

Result<void> Connection::charge_to(const std::string& name) {
  if (name == account_) return {};
  TRY_ASSIGN(unit, budgets_.connections.try_acquire({.name = name}, 1));
  const net::Account buffers{.name = name, .direction = net::Account::Direction::kConnection};
  TRY_ASSIGN(memory, budgets_.memory.try_acquire(buffers, footprint()));
  account_ = name;
  unit_ = std::move(unit);
  memory_ = std::move(memory);
  slot_.reset();
  evicted_ = false;
  login_deadline_ = Clock::time_point::max();
  limit_unsent(socket(), kUnsentBytes);
  return {};
}

void Connection::clear_account() {
  if (slot_) return;
  account_.clear();
  unit_ = {};
  memory_ = {};
  login_deadline_ = Clock::now() + net::kLoginDeadline;
  limit_unsent(socket(), kUnsentBytesBeforeLogin);
  const auto evict = [weak = weak_from_this()] {
    const std::shared_ptr<Connection> self = weak.lock();
    // It may have logged in since.
    if (!self || !self->slot_) return;
    self->evicted_ = true;
    self->timer_.cancel();
  };
  slot_ = budgets_.logins.take(std::min(footprint(), kSlotBytesMax),
                               [tasks = tasks_, evict] { tasks->post(evict); });
}

std::size_t Connection::footprint() const {
  const std::size_t buffers = (head_bytes_ + input_.size()) / kChargeStep * kChargeStep;
  return kConnectionBytes + (tls_ ? kTlsBytes : 0) + buffers;
}

Result<void> Connection::charge_head(std::size_t bytes) {
  head_bytes_ = bytes;
  input_.shrink_to_fit();
  const std::size_t wanted = footprint();
  if (slot_) {
    if (wanted > kSlotBytesMax) {
      return fail(Errc::kTooLarge, "the request has too many headers or parameters");
    }
    slot_->resize(wanted);
    return {};
  }
  if (wanted >= memory_.units()) return memory_.grow(wanted - memory_.units());
  memory_.shrink(memory_.units() - wanted);
  return {};
}

asio::awaitable<std::optional<char>> Connection::peek(Clock::time_point deadline) {
  while (true) {
    char first = 0;
    const auto received = ::recv(socket(), &first, 1, MSG_PEEK | MSG_DONTWAIT);
    if (received == 1) co_return first;
    // Wakeups may be spurious.
    if (received == 0 || (errno != EAGAIN && errno != EINTR)) co_return std::nullopt;
    const bool open = co_await resume_after(Status::kWantRead, deadline);
    if (!open) co_return std::nullopt;
  }
}

void Connection::start_tls(std::unique_ptr<net::TlsEngine> engine) {
  tls_ = std::move(engine);
  transport_ = Transport(socket(), tls_.get());
}

asio::awaitable<bool> Connection::receive(std::size_t bytes_max, Clock::time_point deadline) {
  while (true) {
    // A handshake is costly, and ends no read with kOk.
    if (tls_ && (account_.empty() || first_reads_left_ == kFirstReads)) {
      const bool may_read = co_await resume_after(Status::kOk, deadline);
      if (!may_read) co_return false;
    }
    const Status status = transport_.read(input_, bytes_max).status;
    const bool open = co_await resume_after(status, deadline);
    if (status == Status::kOk && first_reads_left_ > 0) --first_reads_left_;
    if (!open || status == Status::kOk) co_return open;
  }
}

asio::awaitable<bool> Connection::send(std::string_view bytes, Clock::time_point deadline) {
  first_reads_left_ = 0;
  while (!bytes.empty()) {
    const Transport::Transfer sent = transport_.write(bytes, false);
    bytes.remove_prefix(sent.bytes);
    const bool open = co_await resume_after(sent.status, deadline);
    const bool is_complete = bytes.empty();
    if (!open) co_return is_complete;
  }
  co_return true;
}

asio::awaitable<void> Connection::close(Clock::duration linger) {
  transport_.shutdown();
  const Clock::time_point deadline = Clock::now() + linger;
  for (bool open = linger > Clock::duration::zero(); open;) {
    input_.clear();
    open = co_await receive(Transport::kChunkBytes, deadline);
  }
}

void Connection::end_if_silent() {
  boost::system::error_code ignored;
  if (!input_.empty() || socket_.available(ignored) > 0) return;
  evicted_ = true;
  timer_.cancel();
}

asio::awaitable<bool> Connection::resume_after(Status status, Clock::time_point deadline) {
  if (status == Status::kClosed) co_return false;
  deadline = std::min(deadline, login_deadline_);
  if (status == Status::kOk) {
    co_await take_turn();
    co_return !evicted_ && Clock::now() < deadline;
  }
  socket_ready_ = false;
  socket_.async_wait(status == Status::kWantRead ? tcp::socket::wait_read : tcp::socket::wait_write,
                     [weak = weak_from_this()](const boost::system::error_code& /*error*/) {
                       const std::shared_ptr<Connection> self = weak.lock();
                       if (!self) return;
                       self->socket_ready_ = true;
                       self->timer_.cancel();
                     });
  const bool ready = co_await wait_until([this] { return socket_ready_; }, deadline);
  co_return ready && !evicted_ && Clock::now() < deadline;
}

asio::awaitable<bool> Connection::yield(Clock::time_point deadline) {
  first_reads_left_ = 0;
  return resume_after(Status::kOk, deadline);
}

std::string Connection::slice() const {
  if (first_reads_left_ == kFirstReads) return origin_;
  if (!account_.empty()) return account_;
  return first_reads_left_ > 0 ? origin_ : origin_ + " anonymous";
}

asio::awaitable<void> Connection::take_turn() {
  const auto enqueue = [this](auto resume) {
    // The turn may change the account, or destroy the connection.
    scheduler_.wait(slice(), [&scheduler = scheduler_, account = slice(),
                              resume = std::move(resume)]() mutable {
      const Clock::time_point began = Clock::now();
      resume();
      scheduler.charge(account, std::chrono::ceil<Duration>(Clock::now() - began));
    });
  };
  return asio::async_initiate<const asio::use_awaitable_t<>&, void()>(enqueue, asio::use_awaitable);
}

asio::awaitable<bool> Connection::wait_until(CopyableFunction<bool()> condition,
                                             Clock::time_point deadline) {
  while (!condition()) {
    if (evicted_ || Clock::now() >= deadline) co_return false;
    timer_.expires_at(deadline);
    co_await timer_.async_wait(asio::as_tuple(asio::use_awaitable));
  }
  co_return true;
}

CopyableFunction<void()> Connection::waker() {
  return [tasks = tasks_, weak = weak_from_this()] {
    tasks->post([weak] {
      if (const std::shared_ptr<Connection> self = weak.lock()) self->timer_.cancel();
    });
  };
}

}  // namespace lignum::server::http
