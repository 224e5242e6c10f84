#pragma once

// Connects a ClientCore to a model cluster over a faulty network. Runs deterministically from a
// seed, in virtual time.

#include <cstdint>
#include <map>
#include <random>
#include <utility>
#include <vector>

#include "net/client/client_core.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "tests/net/model_cluster.h"

namespace lignum::net {

// Fault probabilities per request, in thousandths.
struct SimFaults {
  int lose_connection = 0;  // the connection breaks while the request is in flight
  int refuse = 0;           // transient error; the request is not executed
  int unknown = 0;          // kUnknownOutcome; the request may have been executed
  int evict = 0;            // the shard evicts all its producers
  int repeat_reply = 0;     // the reply is duplicated
  int refuse_connect = 0;
  Duration delay_max = 5 * kMillisecond;
  // Maximum delay of a request whose connection has broken.
  Duration limbo_max = 5 * kSecond;
};

class ClientSimulation {
 public:
  ClientSimulation(std::uint64_t seed, SimFaults faults);

  ModelCluster cluster;
  SimFaults faults;

  [[nodiscard]] MonotonicTime now() const { return now_; }
  void call(Call call) { core_.call(std::move(call), now_); }
  // Called after every event. May make calls, and returns the time at which it must be called next.
  CopyableFunction<MonotonicTime()> client_turn = [] { return MonotonicTime::max(); };
  void at(MonotonicTime when, CopyableFunction<void()> what);
  // Returns true for requests to drop. The node stays silent, but the connection stays open.
  CopyableFunction<bool(const wire::Request&)> swallows = [](const wire::Request&) {
    return false;
  };
  // Retries the parked reads.
  void cluster_changed();
  // Runs until `done` holds. Returns false if virtual time reaches `limit` first.
  bool run(const CopyableFunction<bool()>& done, MonotonicTime limit);
  std::uint64_t draw(std::uint64_t below) { return random_() % below; }
  Duration draw_duration(Duration below) {
    return Duration(static_cast<std::int64_t>(draw(static_cast<std::uint64_t>(to_micros(below)))));
  }
  bool chance(int per_thousand) { return draw(1000) < static_cast<std::uint64_t>(per_thousand); }

 private:
  struct Link {
    std::uint64_t generation = 0;
    bool alive = false;
    MonotonicTime last_arrival{};
  };
  struct Parked {
    ClientCore::ConnectionId connection;
    std::uint64_t generation;
    wire::Request request;
  };

  void pump();
  void carry_out(ClientCore::Effect effect);
  void arrive(ClientCore::ConnectionId connection, std::uint64_t generation,
              const wire::Request& request, const Payload& payload);
  void answer(ClientCore::ConnectionId connection, std::uint64_t generation,
              const ModelCluster::ModelReply& answer);
  void serve(ClientCore::ConnectionId connection, std::uint64_t generation,
             const wire::Request& request, const Payload& payload);
  // Injects faults. Returns true if a fault has replied to the request.
  bool disturb(ClientCore::ConnectionId connection, std::uint64_t generation,
               const wire::Request& request, const Payload& payload);
  // Holds a request until there is something to read or its wait time has elapsed.
  void park(ClientCore::ConnectionId connection, std::uint64_t generation,
            const wire::Request& request);
  Duration delay() { return Duration(1) + draw_duration(faults.delay_max); }

  std::mt19937_64 random_;
  MonotonicTime now_ = monotonic_time(1);
  ClientCore core_;
  MonotonicTime client_wakeup_;
  std::uint64_t next_event_ = 0;
  std::map<std::pair<MonotonicTime, std::uint64_t>, CopyableFunction<void()>> events_;
  std::map<ClientCore::ConnectionId, Link> links_;
  std::vector<Parked> parked_;
};

}  // namespace lignum::net
