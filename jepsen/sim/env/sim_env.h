#pragma once

// The simulated implementation of server::Env, and the thread pools behind it. An Env is the
// interface through which the replica of a Raft group gets time, timers, disk work and messaging,
// so the real server code runs unchanged in the single-threaded simulator.

#include <array>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>

#include "jepsen/sim/env/world.h"
#include "net/peer/peer_message.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"

namespace lignum::jepsen {

// The speed of disk work. Delays are drawn between `least` and `most` (in microseconds).
struct DiskLatency {
  Duration least{20};
  Duration most{300};
  // At this rate (per million), a job takes up to `stall` longer.
  std::uint32_t stall_rate = 0;
  Duration stall = 200 * kMillisecond;
  // The number of flush jobs that can run in parallel.
  std::uint32_t flush_threads = 8;
  // Rate (per million) at which the read and background pools (see SimThreadPools) reject work
  // although their queues are not full.
  std::uint32_t refuse_rate = 0;
  // The additional time of a job on the idle pool, such as the compression of one segment.
  Duration idle_job{};
};

// The simulated thread pools of a node. Jobs run later, in any order that the real pools allow.
//
// Owned by one life of a SimNode, that is, one process from its start to its end. The pools are
// those of server::Pool: flush (log writes and syncs), read, background (saving state and freeing
// log space), prepare (preallocating log files), idle (search indexing and compression), search,
// and store (downloads of offloaded records).
//
// Each Env has its own queue of flush jobs, called a line: the kFlush jobs of one line run one at a
// time, in order, and none runs after a failure. Lines run in parallel on a few workers. The
// background and prepare pools run jobs in order; the read pool does not. The idle pool runs the
// jobs of one group in order, and as many groups in parallel as the host allows. Every job takes
// time before and after it uses the disk, so a crash can happen before it, during it
// (SimDisk::crash_at), or before its result is reported.
class SimThreadPools {
 public:
  // Limit on the queued jobs of one pool. Further jobs are rejected, except for flushes.
  static constexpr std::size_t kWaitingMax = 1024;

  // The functions of the node that the pools use.
  struct Host {
    // Runs an action on the node after a delay, unless the node has died by then.
    CopyableFunction<void(Duration delay, EventQueue::Action action)> later;
    // Called when a write or sync of data that the node depends on has failed.
    CopyableFunction<void(std::string what)> disk_failed;
    // Returns how many idle jobs may run at once; at least 1.
    CopyableFunction<std::size_t()> idle_jobs_max;
    // Runs `work` while the disk space that `others` idle jobs may need is reserved.
    CopyableFunction<Result<void>(server::Work& work, std::size_t others)> run_beside;
  };

  // `node` is the node's number, and `pace` is the speed of its disk.
  SimThreadPools(World& world, std::uint32_t node, Host host, const DiskLatency& pace);

  // Queues `work` on `pool`; `done` later receives its result. `line` identifies the calling Env,
  // and `group` its group.
  // Returns false if the work was refused; `work` and `done` are then unchanged.
  [[nodiscard]] bool submit(server::Pool pool, std::uint32_t line, GroupId group,
                            server::Work& work, server::WorkDone& done);
  void set_pace(const DiskLatency& pace) { pace_ = pace; }
  // The downloads that start from now on hang until then.
  void stall_downloads(MonotonicTime until) { downloads_stalled_until_ = until; }

 private:
  struct Job {
    GroupId group;
    server::Work work;
    server::WorkDone done;
  };
  struct Queue {
    server::Pool pool = server::Pool::kFlush;
    std::size_t width = 1;
    std::size_t running = 0;
    bool failed = false;
    // When the last result was reported. Results keep the order of the work.
    MonotonicTime last_completion;
    std::deque<Job> jobs;
  };

  void pump(Queue& queue);
  void start(Queue& queue, const std::deque<Job>::iterator& next);
  void run(Queue& queue, Job job);
  [[nodiscard]] Duration draw_time();

  World& world_;
  const std::uint32_t node_;
  const Host host_;
  DiskLatency pace_;
  Random random_;
  std::map<std::uint32_t, Queue> flushes_;
  std::size_t flushing_ = 0;
  std::array<Queue, 6> others_;  // kRead, kBackground, kPrepare, kIdle, kSearch, kStore
  // The groups that have an idle job running.
  std::set<GroupId> idle_groups_;
  MonotonicTime downloads_stalled_until_;
};

class SimNode;

// The Env of a group on a simulated node.
//
// There is one per group in each life of a node, and one for startup; the node's server::GroupHost,
// which runs all of its replicas, owns them. Tasks and timers become events in the world's queue,
// and disk work goes to the node's SimThreadPools.
class SimEnv final : public server::Env {
 public:
  // `line` is a number that is unique among the Envs of the node's current process. It selects this
  // Env's queue of flush jobs. `node` must outlive the Env.
  SimEnv(SimNode& node, std::uint32_t line, GroupId group);
  ~SimEnv() override;
  SimEnv(const SimEnv&) = delete;
  SimEnv& operator=(const SimEnv&) = delete;

  [[nodiscard]] server::Now now() const override;
  void post(server::Task task) override;
  void run(server::Pool pool, server::Work work, server::WorkDone done) override;
  void on_wake(CopyableFunction<void()> callback) override;
  void wake_at(MonotonicTime due) override;
  void send(net::PeerMessage message) override;
  void disk_failed(std::string text) override;
  void report(server::Severity severity, std::string text) override;

 private:
  // The timer of on_wake() and wake_at(). It is shared with the events scheduled for it, which may
  // run after the Env is destroyed.
  struct Timer {
    CopyableFunction<void()> callback;
    std::optional<MonotonicTime> due;
    // An event at `due` or earlier is scheduled.
    bool armed = false;
    MonotonicTime armed_for;
  };
  static void ring(SimNode& node, const std::shared_ptr<Timer>& timer, MonotonicTime armed_for);

  SimNode& node_;
  const std::uint32_t line_;
  const GroupId group_;
  const std::shared_ptr<Timer> timer_;
};

}  // namespace lignum::jepsen
