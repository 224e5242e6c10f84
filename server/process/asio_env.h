#pragma once

// The production Env, with the thread pools and clocks that it uses.
//
// Env is the interface through which a replica of a Raft group reaches clocks, timers, threads and
// the network, so that simulations can replace them.

#include <boost/asio/io_context.hpp>
#include <boost/asio/steady_timer.hpp>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "net/peer/peer_message.h"
#include "net/rpc/reactor_queue.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "server/base/env.h"
#include "server/process/latencies.h"
#include "server/process/logging.h"
#include "server/process/node_clock.h"
#include "server/process/work_pool.h"

namespace lignum::server {

// The thread pools of a node. Owned by App; must outlive every AsioEnv.
struct Pools {
  // Writes and syncs the logs.
  WorkPool* flush = nullptr;
  // Reads from disk.
  WorkPool* read = nullptr;
  // Writes checkpoints and snapshot files, and cleans logs.
  WorkPool* background = nullptr;
  // Zero-fills future log segments.
  WorkPool* prepare = nullptr;
  // Builds search indexes and compresses segments, at a low priority. All Envs of one group share
  // a queue, because the canceled job of a replica may write the same temporary file as a job of
  // its successor.
  SerialQueue* idle = nullptr;
  // Runs searches.
  WorkPool* search = nullptr;
  // Downloads offloaded records.
  WorkPool* store = nullptr;
  // Records the duration of every flush.
  Histogram* flush_times = nullptr;
};

// Implements Env with an Asio reactor, thread pools and the system clocks.
//
// One per group; created by App and used on the group's reactor. Work in progress keeps the
// reactor's io_context alive until its completion has run.
class AsioEnv final : public Env {
 public:
  // `clock` must outlive this object. `send` passes messages to other nodes; see Env::send.
  AsioEnv(boost::asio::io_context& reactor, const Pools& pools, const NodeClock& clock,
          Logging& logging, CopyableFunction<void(net::PeerMessage&)> send);
  ~AsioEnv() override;
  AsioEnv(const AsioEnv&) = delete;
  AsioEnv& operator=(const AsioEnv&) = delete;

  [[nodiscard]] Now now() const override;
  void post(Task task) override;
  void run(Pool pool, Work work, WorkDone done) override;
  void run_for(const std::string& account, Pool pool, Work work, WorkDone done) override;
  void on_wake(CopyableFunction<void()> callback) override;
  void wake_at(MonotonicTime monotonic) override;
  void send(net::PeerMessage message) override;
  void disk_failed(std::string text) override;
  void report(Severity severity, std::string text) override;
  [[nodiscard]] MonotonicTime reserve_slice(MonotonicTime earliest, Duration length) override;
  void run_in_slice(const std::string& account, Task task) override;

 private:
  [[nodiscard]] bool submit(Pool pool, WorkPool::Item& item, const std::string& account);
  void on_timer();

  boost::asio::io_context& reactor_;
  net::ReactorQueue& tasks_;
  Pools pools_;
  const NodeClock& clock_;
  SerialQueue flushes_;
  Logging& logging_;
  CopyableFunction<void(net::PeerMessage&)> send_;
  boost::asio::steady_timer timer_;
  CopyableFunction<void()> on_wake_;
  // Changes when the timer is set again, so that a handler that was already queued does nothing.
  std::shared_ptr<std::uint64_t> generation_;
  // While on_wake_ runs, wake_at() only stores its argument in next_wake_.
  bool waking_ = false;
  std::optional<MonotonicTime> next_wake_;
};

}  // namespace lignum::server
