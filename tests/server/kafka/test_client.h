#pragma once

// A minimal Kafka client, and builders for the requests that most tests send.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/payload.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/consumer_messages.h"
#include "server/kafka/protocol/record_messages.h"
#include "server/kafka/protocol/topic_messages.h"
#include "tests/server/kafka/wire.h"

namespace lignum::server::kafka {

// One connection. A missing, malformed or out-of-order response throws, which ends the test.
class TestClient {
 public:
  TestClient() = default;
  virtual ~TestClient() = default;
  TestClient(const TestClient&) = delete;
  TestClient& operator=(const TestClient&) = delete;

  virtual void write(std::string_view bytes) = 0;

  // Returns the encoded request. `version` defaults to that of header_of().
  template <class Request>
  std::string frame(Request request, std::optional<std::int16_t> version = {}) {
    RequestHeader header = header_of<Request>();
    header.version = version.value_or(header.version);
    header.correlation = sent_;
    if (expects_reply(request)) ++sent_;
    return framed(header, encoded(std::move(request), header.version));
  }
  template <class Request>
  void send(Request request, std::optional<std::int16_t> version = {}) {
    write(frame(std::move(request), version));
  }
  template <class Request>
  Request::Response receive(std::optional<std::int16_t> version = {}) {
    const std::string bytes = next_frame().value_or("");
    if (!bytes.starts_with(encoded(received_++, 0))) throw std::runtime_error("not the next reply");
    return decoded<typename Request::Response>(bytes.substr(sizeof(received_)),
                                               version.value_or(header_of<Request>().version))
        .value();
  }
  template <class Request>
  Request::Response call(Request request, std::optional<std::int16_t> version = {}) {
    send(std::move(request), version);
    return receive<Request>(version);
  }
  // Returns the next frame without its length prefix, or nullopt if the connection has ended.
  std::optional<std::string> next_frame() {
    while (true) {
      Reader reader(payload_of(input_), 0);
      Blob frame;
      reader(frame);
      if (reader.ok()) {
        input_.erase(0, input_.size() - reader.rest().size());
        return frame.bytes;
      }
      const std::string more = read();
      if (more.empty()) return std::nullopt;
      input_ += more;
    }
  }

 private:
  // Returns an empty string if the connection has ended.
  virtual std::string read() = 0;
  static bool expects_reply(const Produce& request) { return request.acks != 0; }
  static bool expects_reply(const auto& /*request*/) { return true; }

  std::string input_;
  std::int32_t sent_ = 0;
  std::int32_t received_ = 0;
};

// The builders below use this topic and this consumer group.
inline constexpr const char* kTopic = "app";
inline constexpr const char* kGroup = "billing";

template <class Partition>
std::vector<TopicOf<Partition>> in_topic(std::vector<Partition> partitions) {
  return {{.name = kTopic, .partitions = std::move(partitions)}};
}

// Returns the first partition of a response.
auto first_of(const auto& response) { return response.topics.at(0).partitions.at(0); }

inline Metadata metadata_of(const std::vector<std::string>& names) {
  Metadata request{.topics = std::vector<Metadata::Topic>()};
  for (const std::string& name : names) request.topics->push_back({.name = name});
  return request;
}

inline CreateTopics creation_of(std::string name, std::int32_t partitions,
                                std::vector<Setting> settings = {}) {
  return {.topics = {{.name = std::move(name),
                      .partitions = partitions,
                      .placements = {},
                      .settings = std::move(settings)}}};
}

inline Produce produce_of(std::vector<std::byte> batch, std::int32_t partition = 0) {
  return {.transactional_id = {},
          .timeout_ms = 30'000,
          .topics = in_topic<Produce::Partition>(
              {{.partition = partition, .records = {{Payload(std::move(batch))}}}})};
}

// Fetches partitions 0, 1, ... from these offsets, without waiting.
inline Fetch fetch_of(const std::vector<std::int64_t>& offsets) {
  std::vector<Fetch::Partition> partitions;
  partitions.reserve(offsets.size());
  for (const std::int64_t offset : offsets) {
    partitions.push_back({.partition = static_cast<std::int32_t>(partitions.size()),
                          .offset = offset,
                          .bytes_max = 1 << 20});
  }
  return {.bytes_min = 1,
          .bytes_max = 4 << 20,
          .topics = in_topic(partitions),
          .forgotten = {},
          .rack = {}};
}

inline ListOffsets offset_at(std::int64_t time_ms) {
  return {.topics = in_topic<ListOffsets::Partition>({{.time_ms = time_ms}})};
}

inline JoinGroup join_of(std::string member = {}) {
  return {.group = kGroup,
          .session_ms = 600'000,
          .member = std::move(member),
          .instance = {},
          .protocol_type = "consumer",
          .protocols = {{.name = "range", .data = {"wish"}}}};
}

// The leader gives each member its own ID as the assignment.
inline SyncGroup sync_of(const JoinGroup::Response& joined) {
  SyncGroup sync{.group = kGroup,
                 .generation = joined.generation,
                 .member = joined.member,
                 .instance = {},
                 .assignments = {}};
  for (const auto& each : joined.members)
    sync.assignments.push_back({.member = each.member, .assignment = {each.member}});
  return sync;
}

inline Heartbeat heartbeat_of(const JoinGroup::Response& joined) {
  return {
      .group = kGroup, .generation = joined.generation, .member = joined.member, .instance = {}};
}

// Joins with the consumer protocol.
inline ConsumerGroupHeartbeat consumer_join_of(std::string member) {
  return {.group = kGroup,
          .member = std::move(member),
          .rebalance_ms = 60'000,
          .topics = std::vector<std::string>{kTopic}};
}

// The next heartbeat after `reply`, which reports that the member consumes what it was told to.
inline ConsumerGroupHeartbeat heartbeat_after(const ConsumerGroupHeartbeat::Response& reply) {
  ConsumerGroupHeartbeat next{
      .group = kGroup, .member = reply.member.value(), .epoch = reply.epoch};
  if (reply.assignment) next.owned = reply.assignment->topics;
  return next;
}

// Commits an offset for partition 0.
inline OffsetCommit commit_of(std::int64_t offset, const JoinGroup::Response& joined = {}) {
  return {.group = kGroup,
          .generation = joined.generation,
          .member = joined.member,
          .instance = {},
          .topics = in_topic<OffsetCommit::Partition>({{.offset = offset, .text = "text"}})};
}

inline OffsetFetch committed_offset() {
  return {.group = kGroup, .topics = in_topic<std::int32_t>({0})};
}

}  // namespace lignum::server::kafka
