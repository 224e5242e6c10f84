#pragma once

// Encodes and decodes Kafka messages as byte strings, for tests that act as the client.

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <type_traits>
#include <utility>
#include <vector>

#include "raft/base/payload.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/consumer_messages.h"
#include "server/kafka/protocol/record_messages.h"
#include "server/kafka/protocol/topic_messages.h"

namespace lignum::server::kafka {

// `Usual` is the version that tests send unless they name one.
template <class Message, std::int16_t Key, std::int16_t Highest, std::int16_t Usual = Highest>
struct Kind {
  using Request = Message;
  static constexpr std::int16_t kKey = Key;
  static constexpr std::int16_t kHighest = Highest;
  static constexpr std::int16_t kUsual = Usual;
};

// All request types. A test compares this list with apis().
using Kinds = std::tuple<
    Kind<Produce, 0, 9>, Kind<Fetch, 1, 12>, Kind<ListOffsets, 2, 6>, Kind<Metadata, 3, 12>,
    Kind<OffsetCommit, 8, 9>, Kind<OffsetFetch, 9, 9, 7>, Kind<FindCoordinator, 10, 3>,
    Kind<JoinGroup, 11, 7>, Kind<Heartbeat, 12, 4>, Kind<LeaveGroup, 13, 4>, Kind<SyncGroup, 14, 5>,
    Kind<DescribeGroups, 15, 5>, Kind<ListGroups, 16, 5>, Kind<SaslHandshake, 17, 1>,
    Kind<ApiVersions, 18, 3>, Kind<CreateTopics, 19, 7>, Kind<DeleteTopics, 20, 6, 5>,
    Kind<DeleteRecords, 21, 2>, Kind<InitProducerId, 22, 5>, Kind<DescribeAcls, 29, 3>,
    Kind<CreateAcls, 30, 3>, Kind<DeleteAcls, 31, 3>, Kind<DescribeConfigs, 32, 4>,
    Kind<AlterConfigs, 33, 2>, Kind<DescribeLogDirs, 35, 2>, Kind<SaslAuthenticate, 36, 2>,
    Kind<CreatePartitions, 37, 3>, Kind<DeleteGroups, 42, 2>, Kind<IncrementalAlterConfigs, 44, 1>,
    Kind<AlterPartitionReassignments, 45, 0>, Kind<ListPartitionReassignments, 46, 0>,
    Kind<OffsetDelete, 47, 0>, Kind<DescribeCluster, 60, 2>, Kind<ConsumerGroupHeartbeat, 68, 1>,
    Kind<ConsumerGroupDescribe, 69, 1>>;

template <class Visit>
void each_kind(Visit visit) {
  std::apply([&visit](auto... kind) { (visit(kind), ...); }, Kinds());
}

// Returns the header of a request at its usual version.
template <class Request>
RequestHeader header_of() {
  RequestHeader header{.key = -1, .client = "test"};
  each_kind([&header]<class Each>(Each /*kind*/) {
    if (!std::is_same_v<typename Each::Request, Request>) return;
    header.key = Each::kKey;
    header.version = Each::kUsual;
  });
  return header;
}

inline Payload payload_of(std::string_view bytes) {
  return Payload::copy_of(std::as_bytes(std::span(bytes)));
}

inline std::string joined(const std::vector<Payload>& buffers) {
  std::string bytes;
  for (const Payload& chunk : buffers) {
    bytes.append(reinterpret_cast<const char*>(chunk.bytes().data()), chunk.size());
  }
  return bytes;
}

// Encodes a message without the length prefix.
template <class Message>
// NOLINTNEXTLINE(performance-unnecessary-value-param): fields() is not const.
std::string encoded(Message message, std::int16_t version) {
  Writer writer(version);
  writer(message);
  return joined(writer.frame()).substr(sizeof(std::int32_t));
}

// Returns nullopt if the input is malformed or has trailing bytes.
template <class Message>
std::optional<Message> decoded(std::string_view bytes, std::int16_t version) {
  Message message;
  Reader reader(payload_of(bytes), version);
  reader(message);
  if (!reader.ok() || !reader.rest().empty()) return std::nullopt;
  return message;
}

// Returns a complete request frame: length, header and body.
inline std::string framed(RequestHeader header, std::string_view body) {
  return encoded(Blob{encoded(std::move(header), 0) + std::string(body)}, 0);
}

}  // namespace lignum::server::kafka
