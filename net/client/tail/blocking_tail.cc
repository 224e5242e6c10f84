#include "net/client/tail/blocking_tail.h"

#include <chrono>
#include <expected>
#include <optional>
#include <string>
#include <utility>

#include "net/client/asio_client.h"
#include "net/client/client.h"
#include "net/client/tail/tail_reader.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"

namespace lignum::net {

namespace {

// The search for the last records applies the filter to many records at once. That may take long,
// and the client's thread, which serves all other tails and calls, must not wait for the lock.
TailReader::Options with_unlocked_filter(TailReader::Options options, Mutex& mutex) {
  TailOptions& tail = options.tail;
  if (!tail.filter || tail.start.kind != TailStart::Kind::kLast) return options;
  tail.filter = [&mutex, filter = std::move(tail.filter)](const ReadRecord& record)
                    REQUIRES(mutex) {
                      mutex.unlock();
                      const bool wanted = filter(record);
                      mutex.lock();
                      return wanted;
                    };
  return options;
}

}  // namespace

TailState::TailState(TailReader::Options options)
    : core(with_unlocked_filter(std::move(options), mutex)) {}

BlockingTail::~BlockingTail() {
  {
    const MutexLock lock(state_->mutex);
    state_->abandoned = true;
  }
  request_turn_();
}

void BlockingTail::wake_if_needed() {
  if (state_->core.wants_turn() && !state_->turn_requested) {
    state_->turn_requested = true;
    request_turn_();
  }
}

Result<void> BlockingTail::wait_for_start_position(const CopyableFunction<Result<void>()>& check) {
  constexpr std::chrono::milliseconds kCheckEvery{100};
  while (true) {
    if (check) TRY(check());
    const MutexLock lock(state_->mutex);
    state_->core.scan(AsioClient::monotonic_now());
    wake_if_needed();
    if (const std::optional<Error> error = state_->core.error()) return std::unexpected(*error);
    if (state_->core.settled()) return {};
    state_->changed.wait_until(state_->mutex, std::chrono::steady_clock::now() + kCheckEvery);
  }
}

Result<Tail::Item> BlockingTail::next(std::chrono::milliseconds wait) {
  const auto deadline = std::chrono::steady_clock::now() + wait;
  const MutexLock lock(state_->mutex);
  state_->reading = true;
  // A wait of zero would still cost a system call, and sleep for the timer slack.
  bool in_time = wait > std::chrono::milliseconds::zero();
  while (true) {
    if (state_->stopped) {
      return Item(End{});
    }
    auto next = state_->core.next();
    wake_if_needed();
    if (!next) {
      return std::unexpected(next.error());
    }
    std::optional<Item> item = std::move(*next);
    if (item) {
      return std::move(*item);
    }
    // The filter may have released the lock.
    if (state_->stopped) continue;
    if (!in_time) {
      return Item(Idle{.stalled = state_->core.stalled()});
    }
    in_time = state_->changed.wait_until(state_->mutex, deadline);
  }
}

std::string BlockingTail::cursor() const {
  const MutexLock lock(state_->mutex);
  // The client's thread is already searching when Client::tail() returns.
  return state_->reading ? state_->core.cursor() : state_->core.consumed_cursor();
}

std::string BlockingTail::short_cursor() const {
  const MutexLock lock(state_->mutex);
  return state_->core.short_cursor();
}

void BlockingTail::stop() {
  const MutexLock lock(state_->mutex);
  state_->stopped = true;
  state_->changed.notify_all();
}

}  // namespace lignum::net
