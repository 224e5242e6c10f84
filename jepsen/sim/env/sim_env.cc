#include "jepsen/sim/env/sim_env.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "net/peer/peer_message.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "storage/io/reactor_reads.h"

namespace lignum::jepsen {

using server::Pool;

SimThreadPools::SimThreadPools(World& world, std::uint32_t node, Host host, const DiskLatency& pace)
    : world_(world),
      node_(node),
      host_(std::move(host)),
      pace_(pace),
      random_(world.stream(fmt::format("disk {} {}", node, world.queue.steps()))) {
  constexpr std::size_t kReaders = 2;
  others_[0] = {.pool = Pool::kRead, .width = kReaders, .jobs = {}};
  others_[1] = {.pool = Pool::kBackground, .jobs = {}};
  others_[2] = {.pool = Pool::kPrepare, .jobs = {}};
  others_[3] = {.pool = Pool::kIdle, .width = SIZE_MAX, .jobs = {}};
  others_[4] = {.pool = Pool::kSearch, .width = kReaders, .jobs = {}};
  others_[5] = {.pool = Pool::kStore, .width = 64, .jobs = {}};
}

bool SimThreadPools::submit(Pool pool, std::uint32_t line, GroupId group, server::Work& work,
                            server::WorkDone& done) {
  if (pool == Pool::kFlush) {
    Queue& queue = flushes_[line];
    queue.jobs.push_back({.group = group, .work = std::move(work), .done = std::move(done)});
    pump(queue);
    return true;
  }
  Queue& queue = others_.at(static_cast<std::size_t>(pool) - 1);
  if (queue.jobs.size() >= kWaitingMax) return false;
  if (pool != Pool::kPrepare && draw_chance(random_, pace_.refuse_rate)) {
    ++world_.faults["disk work rejected"];
    return false;
  }
  queue.jobs.push_back({.group = group, .work = std::move(work), .done = std::move(done)});
  pump(queue);
  return true;
}

void SimThreadPools::pump(Queue& queue) {
  while (!queue.jobs.empty() && queue.running < queue.width && !queue.failed) {
    if (queue.pool == Pool::kFlush && flushing_ >= pace_.flush_threads) return;
    auto next = queue.jobs.begin();
    if (queue.pool == Pool::kIdle) {
      next = std::ranges::find_if(
          queue.jobs, [this](const Job& job) { return !idle_groups_.contains(job.group); });
      if (next == queue.jobs.end() || queue.running >= host_.idle_jobs_max()) return;
      if (queue.running > 0) ++world_.faults["idle jobs overlap"];
      idle_groups_.insert(next->group);
    }
    start(queue, next);
  }
}

void SimThreadPools::start(Queue& queue, const std::deque<Job>::iterator& next) {
  Job job = std::move(*next);
  queue.jobs.erase(next);
  ++queue.running;
  if (queue.pool == Pool::kFlush) ++flushing_;
  Duration time = draw_time() + (queue.pool == Pool::kIdle ? pace_.idle_job : Duration());
  if (queue.pool == Pool::kStore) {
    time += std::max(draw_between(random_, kMillisecond, 20 * kMillisecond),
                     downloads_stalled_until_ - world_.now());
  }
  host_.later(time,
              [this, &queue, moved = std::move(job)]() mutable { run(queue, std::move(moved)); });
}

void SimThreadPools::run(Queue& queue, Job job) {
  const auto scope = storage::ReadScope::simulate(/*serving_reactor=*/false);
  // The work of a job is a single event, so the jobs that overlap it have not written anything yet.
  const bool idle = queue.pool == Pool::kIdle;
  Result<void> outcome =
      idle && queue.running > 1 ? host_.run_beside(job.work, queue.running - 1) : job.work();
  if (idle) idle_groups_.erase(job.group);
  job.work = nullptr;
  --queue.running;
  world_.note(TraceKind::kDisk, node_, static_cast<std::uint64_t>(queue.pool),
              outcome ? 0 : static_cast<std::uint64_t>(outcome.error().code()));
  if (queue.pool == Pool::kFlush) {
    --flushing_;
    if (!outcome) {
      queue.failed = true;
      host_.disk_failed(outcome.error().describe());
      return;
    }
  }
  queue.last_completion = std::max(queue.last_completion, world_.now() + draw_time());
  host_.later(queue.last_completion - world_.now(),
              [done = std::move(job.done), result = std::move(outcome)]() mutable {
                done(std::move(result));
              });
  pump(queue);
  if (queue.pool == Pool::kFlush) {
    // A worker is free. Waiting lines are served in line order.
    for (auto& [line, waiting] : flushes_) pump(waiting);
  }
}

Duration SimThreadPools::draw_time() {
  Duration time = draw_between(random_, pace_.least, pace_.most);
  if (draw_chance(random_, pace_.stall_rate)) {
    ++world_.faults["disk stalled"];
    time += draw_between(random_, Duration::zero(), pace_.stall);
  }
  return time;
}

SimEnv::SimEnv(SimNode& node, std::uint32_t line, GroupId group)
    : node_(node), line_(line), group_(group), timer_(std::make_shared<Timer>()) {}

SimEnv::~SimEnv() { timer_->due.reset(); }

server::Now SimEnv::now() const { return node_.clocks(); }

void SimEnv::post(server::Task task) { node_.later(Duration::zero(), std::move(task)); }

void SimEnv::run(server::Pool pool, server::Work work, server::WorkDone done) {
  if (node_.pools().submit(pool, line_, group_, work, done)) return;
  node_.later(Duration::zero(), [refused = std::move(done)]() mutable {
    refused(fail(Errc::kOverloaded, "the disk work queue is full"));
  });
}

void SimEnv::on_wake(CopyableFunction<void()> callback) { timer_->callback = std::move(callback); }

void SimEnv::wake_at(MonotonicTime due) {
  timer_->due = due;
  if (timer_->armed && timer_->armed_for <= due) return;
  timer_->armed = true;
  timer_->armed_for = due;
  node_.later(node_.delay_until(due),
              [&node = node_, timer = timer_, due] { ring(node, timer, due); });
}

void SimEnv::ring(SimNode& node, const std::shared_ptr<Timer>& timer, MonotonicTime armed_for) {
  // This event was superseded by an earlier deadline.
  if (!timer->armed || timer->armed_for != armed_for) return;
  timer->armed = false;
  const std::optional<MonotonicTime> due = timer->due;
  if (!due) return;
  if (*due > node.clocks().monotonic) {
    timer->armed = true;
    timer->armed_for = *due;
    node.later(node.delay_until(*due), [&node, timer, at = *due] { ring(node, timer, at); });
    return;
  }
  timer->due.reset();
  timer->callback();
}

void SimEnv::send(net::PeerMessage message) { node_.send(std::move(message)); }

void SimEnv::disk_failed(std::string text) { node_.disk_failed(std::move(text)); }

void SimEnv::report(server::Severity severity, std::string text) { node_.report(severity, text); }

}  // namespace lignum::jepsen
