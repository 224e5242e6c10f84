#include "jepsen/sim/kafka/kafka_client.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/record_messages.h"
#include "storage/format/byte_order.h"

namespace lignum::jepsen {

namespace {

constexpr SimKafkaClient::Api kMetadataApi{.key = 3, .version = 12};
// Kafka's metadata.max.age.ms and retry.backoff.ms.
constexpr Duration kMetadataAgeMax = 4 * kSecond;
constexpr Duration kMetadataBackoff = 250 * kMillisecond;
// How long after the client has given up a stalled connection delivers its requests.
constexpr Duration kStallMax = 3 * kSecond;

}  // namespace

std::optional<HostNumber> broker_host(const std::string& host, std::int32_t port) {
  return node_of_address(fmt::format("{}:{}", host, port));
}

SimKafkaClient::SimKafkaClient(World& world, SimNetwork& network, Options options)
    : world_(world),
      network_(network),
      options_(std::move(options)),
      random_(world.stream(options_.name)) {
  network_.join(options_.host, *this);
}

void SimKafkaClient::repeat(Duration pause_max, CopyableFunction<void()> action) {
  world_.queue.after(draw_between(random_, pause_max / 4, pause_max),
                     [this, pause_max, action = std::move(action)]() mutable {
                       if (stopped_) return;
                       action();
                       repeat(pause_max, std::move(action));
                     });
}

void SimKafkaClient::restart() {
  stop();
  stopped_ = refreshing_ = false;
  network_.join(options_.host, *this);
}

void SimKafkaClient::stop() {
  if (std::exchange(stopped_, true)) return;
  network_.die(options_.host, Death::kReset);
  connections_.clear();
  streams_.clear();
}

StreamNumber SimKafkaClient::connect(Target target) {
  const auto [entry, fresh] = streams_.try_emplace(target);
  if (fresh) {
    entry->second = network_.connect_with_tls(options_.host, target.node);
    connections_.emplace(entry->second, Connection{.target = target});
  }
  return entry->second;
}

void SimKafkaClient::transmit(Target target, const std::vector<Payload>& frame, Duration wait,
                              OnBody done) {
  const StreamNumber stream = connect(target);
  Connection& connection = connections_.at(stream);
  connection.pending.push_back({.correlation = correlation_, .done = std::move(done)});
  const bool stalls = !connection.stalled.empty() || draw_chance(random_, plan().stall_rate);
  std::vector<std::byte> bytes;
  std::vector<std::byte>& output = stalls ? connection.stalled : bytes;
  for (const Payload& buffer : frame) {
    output.insert(output.end(), buffer.bytes().begin(), buffer.bytes().end());
  }
  if (!stalls) network_.send(options_.host, stream, std::move(bytes));

  world_.queue.after(plan().request_timeout + wait, [this, stream, correlation = correlation_] {
    const auto found = connections_.find(stream);
    if (found == connections_.end() || found->second.pending.empty()) return;
    if (found->second.pending.front().correlation <= correlation) disconnect(stream);
  });
}

void SimKafkaClient::disconnect(StreamNumber stream) {
  auto entry = connections_.extract(stream);
  if (entry.empty()) return;
  Connection& connection = entry.mapped();
  streams_.erase(connection.target);
  if (connection.stalled.empty()) {
    network_.close(options_.host, stream);
  } else {
    ++world_.faults["Kafka request delayed"];
    const Duration delay = draw_between(random_, Duration::zero(), kStallMax);
    world_.queue.after(delay, [this, stream, bytes = std::move(connection.stalled)]() mutable {
      network_.send(options_.host, stream, std::move(bytes));
    });
    // The node gets time to serve them all.
    world_.queue.after(delay + kSecond, [this, stream] { network_.close(options_.host, stream); });
  }
  invalidate_metadata();
  for (const Pending& pending : connection.pending) pending.done(nullptr);
}

void SimKafkaClient::on_stream_bytes(StreamNumber stream, std::vector<std::byte> bytes) {
  const auto found = connections_.find(stream);
  if (found == connections_.end()) return;
  std::vector<std::byte>& input = found->second.input;
  input.insert(input.end(), bytes.begin(), bytes.end());
  while (deliver_response(stream)) {
  }
}

bool SimKafkaClient::deliver_response(StreamNumber stream) {
  // The length, which does not count itself, and the correlation ID.
  constexpr std::size_t kHeaderBytes = 2 * sizeof(std::int32_t);
  const auto found = connections_.find(stream);
  if (found == connections_.end() || found->second.input.size() < kHeaderBytes) return false;
  Connection& connection = found->second;
  std::vector<std::byte>& input = connection.input;
  const std::size_t size = sizeof(std::int32_t) + load_be<std::uint32_t>(input);
  if (size < kHeaderBytes || connection.pending.empty() ||
      load_be<std::int32_t>(input, sizeof(std::int32_t)) !=
          connection.pending.front().correlation) {
    violation("got a response out of order");
    return false;
  }
  if (input.size() < size) return false;
  const Payload body = Payload::copy_of(Bytes(input).first(size).subspan(kHeaderBytes));
  input.erase(input.begin(), input.begin() + static_cast<std::ptrdiff_t>(size));
  const OnBody done = std::move(connection.pending.front().done);
  connection.pending.pop_front();
  done(&body);
  return true;
}

void SimKafkaClient::refresh_metadata() {
  if (refreshing_ || world_.now() < refresh_at_) return;
  refreshing_ = true;
  send({.node = any_node()}, kafka::Metadata{.topics = std::nullopt, .may_create = false},
       kMetadataApi, [this](const kafka::Metadata::Response* response) {
         refreshing_ = false;
         refresh_at_ = world_.now() + kMetadataAgeMax;
         if (response != nullptr) on_metadata(*response);
         if (response == nullptr || leaders_.empty()) invalidate_metadata();
       });
}

void SimKafkaClient::invalidate_metadata() {
  refresh_at_ = std::min(refresh_at_, world_.now() + kMetadataBackoff);
}

void SimKafkaClient::on_metadata(const kafka::Metadata::Response& response) {
  using Broker = kafka::Metadata::Response::Broker;
  for (const auto& topic : response.topics) {
    if (topic.internal) continue;
    if (topic.error == kafka::Code::kNone) topic_ids_[topic.name] = topic.id;
    for (const auto& partition : topic.partitions) {
      auto& leader = leaders_[{.topic = topic.name, .number = partition.partition}];
      leader.reset();
      if (partition.leader < 0) continue;
      const auto broker = std::ranges::find(response.brokers, partition.leader, &Broker::node);
      if (broker != response.brokers.end()) leader = broker_host(broker->host, broker->port);
      if (!leader) return violation("got metadata with a leader that is not a listed broker");
    }
  }
}

std::optional<HostNumber> SimKafkaClient::leader_of(const TopicPartition& partition) {
  const auto found = leaders_.find(partition);
  if (found != leaders_.end() && found->second) return found->second;
  invalidate_metadata();
  return std::nullopt;
}

std::optional<std::string> SimKafkaClient::topic_name(kafka::Uuid id) const {
  for (const auto& [name, its_id] : topic_ids_) {
    if (its_id == id) return name;
  }
  return std::nullopt;
}

HostNumber SimKafkaClient::any_node() {
  return static_cast<HostNumber>(random_.below(options_.nodes));
}

void SimKafkaClient::violation(const std::string& what) {
  world_.violate(Verdict::kSafety, fmt::format("Kafka client {} {}", name(), what));
}

void SimKafkaClient::unexpected(const std::string& request, kafka::Code code) {
  violation(fmt::format("got the unexpected error {} for {}", std::to_underlying(code), request));
}

void SimKafkaClient::trace(const std::string& text) {
  world_.trace_event(TraceKind::kOutcome, options_.host, text_hash(text), 0,
                     [&] { return fmt::format("{}: {}", name(), text); });
}

}  // namespace lignum::jepsen
