#pragma once

// The client library running on the simulated network. The workloads of a simulated run
// (jepsen/sim/workload) reach the cluster through it. A tail is a streaming read of one or more
// shards, merged in the order of append times (the leaders' timestamps). A stream that is named by
// a string is a log, like a Kafka topic, and shards are its partitions. A StreamNumber is
// unrelated: it identifies a simulated TCP connection.

#include <cstddef>
#include <cstdint>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/world.h"
#include "net/client/client.h"
#include "net/client/client_core.h"
#include "net/client/connection_core.h"
#include "net/client/producer/producer.h"
#include "net/client/producer/producer_batch.h"
#include "net/client/producer/producer_shard.h"
#include "net/client/tail/tail_reader.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "net/wire/message_framing.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

struct SimClientOptions {
  // The client's own host in the SimNetwork.
  HostNumber host = 0;
  // The addresses of the nodes (node_address() in sim_node.h).
  std::vector<std::string> endpoints;
  // The name with which the client identifies itself to the nodes.
  std::string name;
  std::uint64_t seed = 0;
  net::ProducerSettings producer;
  // Called when a node has acknowledged a batch, before the outcomes of its appends are reported.
  // Must be set.
  CopyableFunction<void()> on_acknowledged;
};

// The nodes that a tail reads from.
enum class TailRoute : std::uint8_t {
  // The leader of each shard.
  kLeaders,
  // The node that the client is connected to, except for requests that only a leader can serve.
  kAnyNode,
};

// An open tail of a client.
class SimTail {
 public:
  SimTail(std::uint64_t the_number, net::TailReader::Options options, TailRoute the_route)
      : number(the_number), route(the_route), reader(std::move(options)) {}
  // Unique within the client, so that a late reply to an earlier tail is not mistaken for a reply
  // to this one, even if the memory address is reused.
  const std::uint64_t number;
  const TailRoute route;
  net::TailReader reader;
  // Called when the tail may have new items, which the callback reads with reader.next().
  CopyableFunction<void(SimTail&)> on_update;
  // The caller of open_tail() sets this to close the tail. The client deletes the tail when it next
  // runs.
  bool closed = false;
};

// A client process in the simulation. It runs the client library's real state machines for
// connections, the producer and tails over the simulated network.
//
// The state machines do no I/O. This class performs their I/O, runs their timers and calls the
// callbacks, as net/client/asio_client.h does in production. Owned by the workload that created it.
// Callbacks run from simulation events, or from within a call to this object. When the client is
// destroyed, its connections break like those of a killed process, and pending callbacks are not
// called.
class SimClient final : public StreamHandler {
 public:
  // World and network must outlive this object.
  SimClient(World& world, SimNetwork& network, SimClientOptions options);
  ~SimClient() override;
  SimClient(const SimClient&) = delete;
  SimClient& operator=(const SimClient&) = delete;

  // Sends one request. Its result goes to call.done.
  void call(net::Call call);
  // Creates a stream, and passes its ID to `created`. A failure is not reported.
  void create_stream(wire::CreateStreamRequest request, Duration timeout,
                     CopyableFunction<void(StreamId)> created);
  // Queues a record. If net::Producer::append() refuses the record, returns that error; otherwise
  // calls `done` later with the outcome.
  Result<void> append(std::string_view stream, const Record& record, Client::AppendCallback done);
  // A conditional append: it succeeds only if the shard's next offset is `expected`.
  Result<void> append_expecting(std::string_view stream, ShardNumber shard, Offset expected,
                                const std::vector<Record>& records, Client::AppendCallback done);
  // Opens a tail, which the client owns and passes to `on_update` (see SimTail).
  void open_tail(const TailOptions& options, CopyableFunction<void(SimTail&)> on_update,
                 TailRoute route = TailRoute::kLeaders);
  // The size of the records whose appends have not completed yet.
  [[nodiscard]] std::size_t buffered_bytes() const { return producer_.buffered_bytes(); }

  // The SimNetwork calls these when a TCP connection opens, receives bytes or closes.
  void on_stream_opened(StreamNumber stream) override;
  void on_stream_bytes(StreamNumber stream, std::vector<std::byte> bytes) override;
  void on_stream_closed(StreamNumber stream) override;
  // Does nothing: the SimNetwork delivers individual messages only to nodes.
  void on_message(std::vector<std::byte> /*bytes*/) override {}

 private:
  using ConnectionId = net::ClientCore::ConnectionId;
  struct Socket {
    ConnectionId connection = 0;
    std::uint64_t generation = 0;
    net::MessageReader reader{net::MessageLimits{}};
    std::vector<std::byte> output;
  };

  // Runs the state machines until no work is due. Each turn_* function runs one of them.
  void turn();
  bool turn_core();
  bool turn_producer();
  bool turn_tails();
  void execute(net::ClientCore::Effect effect);
  void flush();
  void send_batches(std::vector<net::SendBatch> sends);
  void resolve(const std::string& name);
  void init_producer();
  void turn_tail(SimTail& tail);
  // Schedules the next turn() for the earliest deadline.
  void arm();
  void lose(StreamNumber stream, const Error& error);
  [[nodiscard]] net::Producer::Now producer_now() const;

  World& world_;
  SimNetwork& network_;
  const SimClientOptions options_;
  net::ClientCore core_;
  net::Producer producer_;
  std::map<StreamNumber, Socket> sockets_;
  std::map<ConnectionId, StreamNumber> streams_;
  std::uint64_t last_tail_ = 0;
  std::list<SimTail> tails_;
  bool turning_ = false;
  std::optional<MonotonicTime> armed_for_;
  // False after this object is destroyed; later events check it.
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace lignum::jepsen
