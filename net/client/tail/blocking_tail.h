#pragma once

// Implements the blocking Tail interface (client.h) for AsioClient. Its logic is in TailReader, an
// I/O-free state machine that is called the *core* here; a *turn* is one run of the core on the
// client's thread.

#include <chrono>
#include <memory>
#include <string>

#include "net/client/client.h"
#include "net/client/tail/tail_reader.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"

namespace lignum::net {

// The core of a tail, with the lock for its two threads. The reader's thread calls next(); the
// client's thread delivers replies and runs the core. Shared by the user's Tail and AsioClient,
// and either may be destroyed first.
struct TailState {
  explicit TailState(TailReader::Options options);

  Mutex mutex;
  ConditionVariable changed;
  TailReader core GUARDED_BY(mutex);
  // A turn was requested and has not started, so the client's thread need not be woken again.
  bool turn_requested GUARDED_BY(mutex) = false;
  bool stopped GUARDED_BY(mutex) = false;
  // The user has destroyed the Tail, so AsioClient must remove it.
  bool abandoned GUARDED_BY(mutex) = false;
  // The user has called next(), and so no longer waits for the start position.
  bool reading GUARDED_BY(mutex) = false;
};

// The Tail that the user holds. Its thread waits for the condition variable in the state and never
// uses a socket.
class BlockingTail final : public Tail {
 public:
  // `request_turn` wakes the client's thread. It may be called after AsioClient is destroyed and
  // then does nothing.
  BlockingTail(std::shared_ptr<TailState> state, CopyableFunction<void()> request_turn)
      : state_(std::move(state)), request_turn_(std::move(request_turn)) {}
  ~BlockingTail() override;
  BlockingTail(const BlockingTail&) = delete;
  BlockingTail& operator=(const BlockingTail&) = delete;

  // Blocks until the tail has found its start position, or has failed to. Calls `check`, if there
  // is one, at least ten times a second, and fails if it does.
  [[nodiscard]] Result<void> wait_for_start_position(const CopyableFunction<Result<void>()>& check);

  Result<Item> next(std::chrono::milliseconds wait) override;
  [[nodiscard]] std::string cursor() const override;
  [[nodiscard]] std::string short_cursor() const override;
  void stop() override;

 private:
  // Wakes the client's thread if the core needs to run.
  void wake_if_needed() REQUIRES(state_->mutex);

  const std::shared_ptr<TailState> state_;
  const CopyableFunction<void()> request_turn_;
};

}  // namespace lignum::net
