#pragma once

// The server of a node in the cluster simulator. A SimNode (sim_node.h) uses it to serve simulated
// native and Kafka clients. In this file a stream is a TCP-like connection of the SimNetwork.

#include <atomic>
#include <cstddef>
#include <map>
#include <memory>
#include <vector>

#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/world.h"
#include "net/wire/rpc_session.h"
#include "net/wire/server_session.h"
#include "net/wire/session_resources.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "server/kafka/broker.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "storage/node/identity_file.h"

namespace lignum::jepsen {

class SimNode;

// Counts, in World::faults, the replies that allow a reader to skip corrupt records.
inline constexpr const char* kGapReported = "gap reported";

struct SimServerOptions {
  storage::NodeIdentity identity;
  // Limit on the unanswered requests of one connection.
  std::size_t outstanding_max = 4096;
  // If true, the first bytes of a connection select the native protocol or that of Kafka.
  bool serves_kafka = false;
};

// The server connections of a simulated node: passes bytes between the simulated network and the
// real net::Session (the protocol state machine) of each connection, as net/rpc/connection.h does
// with sockets.
class SimServer final : private net::RequestHandler {
 public:
  // The interval of the server's periodic timer.
  static constexpr Duration kTick = kSecond;

  // All references must outlive the server.
  SimServer(SimNode& node, SimNetwork& network, const server::ServiceContext& services,
            const SimServerOptions& options);
  ~SimServer() override;
  SimServer(const SimServer&) = delete;
  SimServer& operator=(const SimServer&) = delete;

  // The node calls these when a client connects, sends bytes, and disconnects.
  void open(StreamNumber stream);
  void receive(StreamNumber stream, Bytes bytes);
  void close(StreamNumber stream);
  // Accepts no new requests; open ones still get their replies.
  void drain();

 private:
  struct Connection {
    std::unique_ptr<net::Session> session;
    // Bytes that arrived while the session did not read.
    std::vector<std::byte> unread;
    bool pump_posted = false;
    // Set for a Kafka session. Becomes true when the connection ends.
    std::shared_ptr<std::atomic<bool>> closed;
  };
  using ConnectionPtr = std::shared_ptr<Connection>;

  [[nodiscard]] net::Identity identify(const net::RequestContext& context) const override;
  void handle(const net::RequestContext& context, wire::Request request, Payload payload,
              net::Reply reply) override;
  // Returns the session for a connection that begins with `first`, or null if that is too short.
  [[nodiscard]] std::unique_ptr<net::Session> detect_session(StreamNumber stream, Bytes first);
  [[nodiscard]] std::unique_ptr<net::Session> native_session(StreamNumber stream);
  void pump_later(StreamNumber stream);
  static void feed(Connection& connection);
  void pump(StreamNumber stream);
  void flush(StreamNumber stream, Connection& connection);
  void tick();

  SimNode& node_;
  SimNetwork& network_;
  const server::ServiceContext& services_;
  const bool serves_kafka_;
  const std::shared_ptr<net::RpcSession::Shared> shared_;
  server::kafka::Broker broker_;
  std::map<StreamNumber, ConnectionPtr> connections_;
};

}  // namespace lignum::jepsen
