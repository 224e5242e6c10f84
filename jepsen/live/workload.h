#pragma once

// The client workload of a live run. A live run (`jepsen live`) injects faults into a cluster of
// real server processes while these clients use the cluster. A Recorder collects their operations,
// which are checked against the logs at the end of the run.

#include <cstdint>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "jepsen/live/process.h"
#include "jepsen/live/recorder.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/types.h"

namespace lignum::jepsen::live {

// The stream whose records are checked at the end of a run.
struct AuditedStream {
  std::string name;
  StreamId id;
  std::uint32_t shards = 0;
  [[nodiscard]] ShardKey shard(std::uint32_t number) const {
    return {.stream = id, .shard = ShardNumber(number)};
  }
};

// Runs clients that append to, read and tail (continuously follow) a stream throughout the faults,
// at a steady rate of a few hundred records per second. Each client has its own thread and reports
// to the recorder.
//
// start(), add(), stop() and the destructor must be called on one thread.
class Workload {
 public:
  struct Options {
    // The addresses of the nodes.
    std::vector<std::string> endpoints;
    // The connection string of the clients. Empty if the cluster has no users.
    std::string login;
    AuditedStream stream;
    // A second stream, with one shard, that is written by piping lines into `logctl append`.
    AuditedStream piped;
    std::uint64_t seed = 0;
  };
  Workload(Options options, Recorder& recorder);
  Workload(const Workload&) = delete;
  Workload& operator=(const Workload&) = delete;
  Workload(Workload&&) = delete;
  Workload& operator=(Workload&&) = delete;
  ~Workload();

  void start();
  // Runs a further client on its own thread. It must return soon after the signal.
  void add(MoveOnlyFunction<void(StopSignal&)> client);
  // Stops issuing operations and waits until every append has an outcome.
  void stop();

 private:
  const Options options_;
  Recorder& recorder_;
  StopSignal stop_;
  std::vector<std::thread> threads_;
};

// Appends one record to each shard. Returns false if any shard does not acknowledge within
// `timeout`.
[[nodiscard]] bool probe_shards(const Workload::Options& options, Recorder& recorder,
                                std::chrono::milliseconds timeout);

}  // namespace lignum::jepsen::live
