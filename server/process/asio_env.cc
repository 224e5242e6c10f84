#include "server/process/asio_env.h"

#include <algorithm>
#include <boost/asio/executor_work_guard.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/system/error_code.hpp>
#include <chrono>
#include <cstdint>
#include <memory>
#include <new>
#include <optional>
#include <string>
#include <utility>

#include "net/peer/peer_message.h"
#include "net/rpc/connection.h"
#include "net/rpc/reactor_queue.h"
#include "net/wire/request_account.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "server/base/env.h"
#include "server/process/logging.h"
#include "server/process/node_clock.h"
#include "server/process/work_pool.h"

namespace lignum::server {

namespace {

// Work that runs out of memory is refused. A flush cannot be, because it may be partially written;
// there the exception terminates the process (server/app/logd.cc), and the next start recovers.
Result<void> run_work(Pool pool, Work& work) {
  if (pool == Pool::kFlush) return work();
  try {
    return work();
  } catch (const std::bad_alloc&) {
    return fail(Errc::kOverloaded, "this node is out of memory");
  }
}

// The state of one call of run_for(). The closures hold only a pointer to it, so that they fit into
// a MoveOnlyFunction without allocations of their own.
struct PoolJob {
  Pool pool;
  Work work;
  WorkDone done;
  boost::asio::executor_work_guard<boost::asio::io_context::executor_type> guard;
  Result<void> outcome{};
};

}  // namespace

AsioEnv::AsioEnv(boost::asio::io_context& reactor, const Pools& pools, const NodeClock& clock,
                 Logging& logging, CopyableFunction<void(net::PeerMessage&)> send)
    : reactor_(reactor),
      tasks_(net::ReactorQueue::of(reactor)),
      pools_(pools),
      clock_(clock),
      flushes_(*pools.flush),
      logging_(logging),
      send_(std::move(send)),
      timer_(reactor),
      generation_(std::make_shared<std::uint64_t>(0)) {}

AsioEnv::~AsioEnv() { ++*generation_; }

Now AsioEnv::now() const { return clock_.now(); }

void AsioEnv::post(Task task) { tasks_.post(std::move(task)); }

void AsioEnv::run_in_slice(const std::string& account, Task task) {
  if (!net::is_client_account(account)) return task();
  net::run_in_slice(reactor_, account, std::move(task));
}

bool AsioEnv::submit(Pool pool, WorkPool::Item& item, const std::string& account) {
  switch (pool) {
    case Pool::kFlush:
      return flushes_.submit(item);
    case Pool::kRead:
      return pools_.read->submit(item, account);
    case Pool::kBackground:
      return pools_.background->submit(item, account);
    case Pool::kPrepare:
      return pools_.prepare->submit(item, account);
    case Pool::kIdle:
      return pools_.idle->submit(item);
    case Pool::kSearch:
      return pools_.search->submit(item, account);
    case Pool::kStore:
      return pools_.store->submit(item, account);
  }
  return false;
}

void AsioEnv::run(Pool pool, Work work, WorkDone done) {
  run_for({}, pool, std::move(work), std::move(done));
}

void AsioEnv::run_for(const std::string& account, Pool pool, Work work, WorkDone done) {
  // Shared by the two paths: a pool thread runs the work, or it is refused here.
  auto job = std::make_shared<PoolJob>(pool, std::move(work), std::move(done),
                                       boost::asio::make_work_guard(reactor_));
  WorkPool::Item item = [this, job]() mutable {
    const bool is_flush = job->pool == Pool::kFlush;
    const MonotonicTime started = read_clocks().monotonic;
    job->outcome = run_work(job->pool, job->work);
    if (is_flush) pools_.flush_times->add(to_micros(read_clocks().monotonic - started));
    job->work = nullptr;
    // Report on this thread, so that nothing else happens after a failed sync.
    if (!job->outcome && is_flush) disk_failed(job->outcome.error().describe());
    // The pointer is moved, because the captures of `done` must be destroyed on the reactor.
    tasks_.post([job = std::move(job)] { job->done(std::move(job->outcome)); });
  };
  if (submit(pool, item, account)) return;
  CHECK(pool != Pool::kFlush);
  job->work = nullptr;
  tasks_.post([job] { job->done(fail(Errc::kOverloaded, "the disk work queue is full")); });
}

void AsioEnv::on_wake(CopyableFunction<void()> callback) { on_wake_ = std::move(callback); }

void AsioEnv::wake_at(MonotonicTime monotonic) {
  if (waking_) {
    next_wake_ = monotonic;
    return;
  }
  const std::uint64_t generation = ++*generation_;
  timer_.expires_at(std::chrono::steady_clock::time_point(monotonic.time_since_epoch()));
  timer_.async_wait(
      [this, current = generation_, generation](const boost::system::error_code& error) {
        // The timer was reset or destroyed in the meantime, so `this` must not be accessed.
        if (error || *current != generation) return;
        on_timer();
      });
}

// The callback goes through its deadlines, and calls wake_at() for each that is earlier than those
// before it. Only the last call counts, and each could cost a system call.
void AsioEnv::on_timer() {
  waking_ = true;
  on_wake_();
  waking_ = false;
  if (const auto next = std::exchange(next_wake_, std::nullopt)) wake_at(*next);
}

void AsioEnv::send(net::PeerMessage message) { send_(message); }

void AsioEnv::disk_failed(std::string text) {
  logging_.write(Severity::kError, text);
  stop_for_failed_disk(text);
}

void AsioEnv::report(Severity severity, std::string text) { logging_.write(severity, text); }

MonotonicTime AsioEnv::reserve_slice(MonotonicTime earliest, Duration length) {
  // Each reactor is one thread.
  thread_local MonotonicTime reserved_until;
  const MonotonicTime start = std::max(earliest, reserved_until);
  reserved_until = start + length;
  return start;
}

}  // namespace lignum::server
