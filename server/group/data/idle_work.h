#pragma once

#include <cstdint>
#include <memory>

#include "raft/base/error.h"
#include "server/base/env.h"
#include "server/replica/replica.h"
#include "storage/log/log.h"

namespace lignum::server {

// Runs the idle jobs of a group's log (storage/log/idle_jobs.h), one after the other: the work on
// Pool::kIdle, the short step that publishes it on Pool::kBackground.
//
// A busy machine may leave the idle thread without processor time for long, so nothing ever waits
// for a job, not even stop(). Owned by a data group; called on its lane. The references must
// outlive it.
class IdleWork {
 public:
  static constexpr std::int64_t kPollIntervalUs = 1'000'000;
  // After a failure, such as a full disk.
  static constexpr std::int64_t kPauseUs = 10'000'000;

  IdleWork(Replica& replica, Env& env) : replica_(replica), env_(env) {}
  ~IdleWork() { stop(); }
  IdleWork(const IdleWork&) = delete;
  IdleWork& operator=(const IdleWork&) = delete;

  // Looks for work. To be called at least once a second.
  void on_tick(const Now& now);
  // Cancels the job that is out. The log is not touched any more.
  void stop();

 private:
  void run_next();
  void publish();
  void complete(const Result<void>& outcome);

  Replica& replica_;
  Env& env_;
  std::shared_ptr<storage::IdleJob> job_;
  // The job has run, and the pool had no room to publish it.
  bool unpublished_ = false;
  bool stopped_ = false;
  std::int64_t next_poll_ = 0;
  Lifetime lifetime_;
};

}  // namespace lignum::server
