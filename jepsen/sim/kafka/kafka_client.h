#pragma once

// The network layer of a simulated Kafka client: connections, request timeouts and the metadata
// cache. Producers and consumers (kafka_workload.h) each own one. A topic is a stream and a
// partition is a shard; a StreamNumber identifies a simulated TCP connection.

#include <compare>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/kafka/kafka_plan.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/record_messages.h"

namespace lignum::jepsen {

namespace kafka = server::kafka;

struct TopicPartition {
  std::string topic;
  std::int32_t number = 0;
  friend auto operator<=>(const TopicPartition&, const TopicPartition&) = default;
  // "app/3".
  [[nodiscard]] std::string describe() const { return topic + "/" + std::to_string(number); }
};

// Adds an element for a partition of `topic` to a request. Calls for one topic must be consecutive.
template <class Partition>
void add_partition(std::vector<kafka::TopicOf<Partition>>& topics, const std::string& topic,
                   Partition partition) {
  if (topics.empty() || topics.back().name != topic) topics.push_back({.name = topic});
  topics.back().partitions.push_back(std::move(partition));
}

// Returns the element for `partition` in a response, or null if there is none.
template <class Partition>
const Partition* find_partition(const std::vector<kafka::TopicOf<Partition>>& topics,
                                const TopicPartition& partition) {
  for (const auto& topic : topics) {
    if (topic.name != partition.topic) continue;
    for (const Partition& each : topic.partitions) {
      if (each.partition == partition.number) return &each;
    }
  }
  return nullptr;
}

// Behaves like NetworkClient in Kafka's Java library: it pipelines requests, and closes a
// connection on which a request has timed out. Connections use TLS, so a flipped bit breaks them.
//
// Some connections stall, as behind a congested proxy. Their requests reach the node only after the
// client has given up and has sent newer ones on another connection.
//
// Callbacks run from simulator events, never from within a call to this object. The object must not
// be destroyed while the world still runs events.
class SimKafkaClient final : public StreamHandler {
 public:
  // A node answers the requests of a connection in order, so Fetch and JoinGroup, which wait, have
  // their own connections.
  enum class Channel : std::uint8_t { kMetadata, kRecords, kGroup };
  struct Target {
    HostNumber node = 0;
    Channel channel = Channel::kMetadata;
    friend auto operator<=>(const Target&, const Target&) = default;
  };
  // A request type and the version to send.
  struct Api {
    std::int16_t key = 0;
    std::int16_t version = 0;
  };
  struct Options {
    // The client's own host, and the number of nodes, which are the first hosts.
    HostNumber host = 0;
    HostNumber nodes = 0;
    std::string name;
    KafkaPlan plan;
  };
  // Receives null if the connection has ended. The request may still take effect later.
  template <class Request>
  using Callback = CopyableFunction<void(const typename Request::Response*)>;

  // The world and the network must outlive this object.
  SimKafkaClient(World& world, SimNetwork& network, Options options);
  ~SimKafkaClient() override { stop(); }
  SimKafkaClient(const SimKafkaClient&) = delete;
  SimKafkaClient& operator=(const SimKafkaClient&) = delete;

  // Sends a request. `wait` is how long the node may hold it on purpose, and extends the timeout.
  template <class Request>
  void send(Target target, Request request, Api api, Callback<Request> done, Duration wait = {}) {
    kafka::Writer writer(api.version);
    kafka::RequestHeader header{.key = api.key,
                                .version = api.version,
                                .correlation = ++correlation_,
                                .client = options_.name};
    writer(header);
    writer(request);
    transmit(target, writer.frame(), wait,
             [this, api, done = std::move(done)](const Payload* body) {
               if (body == nullptr) return done(nullptr);
               kafka::Reader reader(*body, api.version);
               typename Request::Response response;
               reader(response);
               if (reader.ok() && reader.rest().empty()) return done(&response);
               violation("got a malformed response for API key " + std::to_string(api.key));
             });
  }

  // Calls `action` repeatedly, with random pauses of up to `pause_max`, until stop().
  void repeat(Duration pause_max, CopyableFunction<void()> action);
  // Ends the stalling of connections.
  void quiet() { options_.plan.stall_rate = 0; }
  // Simulates a restart of the process: all connections break, and no pending callback is called.
  void restart();
  // Ends the process.
  void stop();

  // Requests metadata from a random node if the cache is old or was invalidated.
  void refresh_metadata();
  void invalidate_metadata();
  // The partitions of all topics that were ever listed, except internal ones, with their leaders.
  using Leaders = std::map<TopicPartition, std::optional<HostNumber>>;
  [[nodiscard]] const Leaders& leaders() const { return leaders_; }
  // Returns nullopt and invalidates the cache if the leader is unknown.
  [[nodiscard]] std::optional<HostNumber> leader_of(const TopicPartition& partition);
  // Returns nullopt if the topic was never listed.
  [[nodiscard]] std::optional<std::string> topic_name(kafka::Uuid id) const;
  // The topic must have been listed.
  [[nodiscard]] kafka::Uuid topic_id(const std::string& name) const { return topic_ids_.at(name); }
  [[nodiscard]] HostNumber any_node();
  // Identifies the open connection to `target`, and opens one if there is none.
  [[nodiscard]] StreamNumber connect(Target target);

  [[nodiscard]] World& world() const { return world_; }
  [[nodiscard]] Random& random() { return random_; }
  [[nodiscard]] const std::string& name() const { return options_.name; }
  [[nodiscard]] const KafkaPlan& plan() const { return options_.plan; }

  // Ends the run. `what` continues a sentence that begins with the client's name.
  void violation(const std::string& what);
  // Ends the run because a node has answered `request` with a code that no fault explains.
  void unexpected(const std::string& request, kafka::Code code);
  // Adds an outcome to the trace.
  void trace(const std::string& text);

  void on_stream_opened(StreamNumber /*stream*/) override {}
  void on_stream_bytes(StreamNumber stream, std::vector<std::byte> bytes) override;
  void on_stream_closed(StreamNumber stream) override { disconnect(stream); }
  void on_message(std::vector<std::byte> /*bytes*/) override {}

 private:
  using OnBody = CopyableFunction<void(const Payload*)>;
  struct Pending {
    std::int32_t correlation = 0;
    OnBody done;
  };
  struct Connection {
    Target target;
    // Oldest first.
    std::deque<Pending> pending{};
    std::vector<std::byte> input{};
    // The bytes that are held back. Not empty once the connection has stalled.
    std::vector<std::byte> stalled{};
  };

  void transmit(Target target, const std::vector<Payload>& frame, Duration wait, OnBody done);
  // Passes the first response in the input to its callback. Returns false if there is none.
  bool deliver_response(StreamNumber stream);
  // Closes the connection and fails its requests.
  void disconnect(StreamNumber stream);
  void on_metadata(const kafka::Metadata::Response& response);

  World& world_;
  SimNetwork& network_;
  Options options_;
  Random random_;
  bool stopped_ = false;
  // The correlation ID of the latest request.
  std::int32_t correlation_ = 0;
  std::map<StreamNumber, Connection> connections_;
  std::map<Target, StreamNumber> streams_;

  Leaders leaders_;
  std::map<std::string, kafka::Uuid> topic_ids_;
  bool refreshing_ = false;
  MonotonicTime refresh_at_;
};

// Returns the host of a node that a response names.
[[nodiscard]] std::optional<HostNumber> broker_host(const std::string& host, std::int32_t port);

}  // namespace lignum::jepsen
