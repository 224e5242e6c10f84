#pragma once

// Schedules low-priority maintenance of a Raft group's log: search indexing, and the sealing and
// compression of segments.

#include <memory>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/base/env.h"
#include "server/replica/replica.h"
#include "storage/log/log.h"

namespace lignum::server {

// Runs the idle jobs of a group's log (storage/log/idle_jobs.h) one at a time. The work runs on
// Pool::kIdle, and the short step that publishes its result on Pool::kBackground.
//
// A job can take many seconds on a busy machine, so stop() does not wait for it.
// Owned by a DataGroup; called on its reactor (event-loop thread). The references must
// outlive this object.
class IdleLogMaintenance {
 public:
  static constexpr Duration kPollInterval = kSecond;
  // Backoff after a failure, such as a full disk.
  static constexpr Duration kPause = 10 * kSecond;

  IdleLogMaintenance(Replica& replica, Env& env) : replica_(replica), env_(env) {}
  ~IdleLogMaintenance() { stop(); }
  IdleLogMaintenance(const IdleLogMaintenance&) = delete;
  IdleLogMaintenance& operator=(const IdleLogMaintenance&) = delete;

  // Polls for work. Call at least once a second.
  void on_tick(const Now& now);
  // Cancels the running job. The log is not accessed afterwards.
  void stop();

 private:
  void run_next();
  void publish();
  void complete(const Result<void>& outcome);

  Replica& replica_;
  Env& env_;
  std::shared_ptr<storage::IdleJob> job_;
  // The job has run, but the pool's queue was too full to publish it.
  bool unpublished_ = false;
  bool stopped_ = false;
  MonotonicTime next_poll_;
  Lifetime lifetime_;
};

}  // namespace lignum::server
