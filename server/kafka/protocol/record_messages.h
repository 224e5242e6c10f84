#pragma once

// The messages by which Kafka clients connect, write and read. Each struct is the request of that
// name in Kafka's protocol guide, in the versions that apis.cc lists, and contains its Response.
// fields() lists the fields in wire order for the Reader and Writer of codec.h. In fields(), f(x)
// is a field of every supported version, f.since(v, x) exists from version v on. A field that a
// version lacks keeps its default.
//
// Code is a Kafka error code, Blob is Kafka's BYTES, and Records holds record batches. Field names
// are shortened: `operations` is authorized_operations, `replica` is replica_id, and `start_offset`
// is log_start_offset.

#include <cstddef>
#include <cstdint>
#include <limits>
#include <optional>
#include <string>
#include <vector>

#include "raft/base/types.h"
#include "server/kafka/protocol/codec.h"

namespace lignum::server::kafka {

// The value of authorized operations if the client has not requested them.
inline constexpr std::int32_t kNoOperations = std::numeric_limits<std::int32_t>::min();

// The first half of every topic ID (KIP-516): "Lignum" in ASCII. It keeps the IDs clear of those
// that Kafka reserves. The second half is the stream ID, which is never reused.
inline constexpr std::int64_t kTopicIdPrefix = 0x4C69'676E'756D'0000;

[[nodiscard]] inline Uuid topic_id_of(StreamId stream) {
  return {.high = kTopicIdPrefix, .low = static_cast<std::int64_t>(stream.value())};
}
// The inverse of topic_id_of(). Returns nullopt for any other UUID.
[[nodiscard]] inline std::optional<StreamId> stream_id_of(Uuid topic) {
  if (topic.high != kTopicIdPrefix) return std::nullopt;
  return StreamId(static_cast<std::uint64_t>(topic.low));
}

struct ApiVersions {
  // Version 3 of the request carries the name of the client's library, which the node ignores.
  void fields(auto& /*f*/) {}

  // Version 3 uses the flexible encoding (KIP-482), but its header has no tagged fields, so
  // fields() encodes it by hand. With fewer than 127 keys, the array's length is one byte (the
  // count plus one), and each struct ends with `tags`, the number of tagged fields, which is 0.
  struct Response {
    // An API key, and the lowest and highest supported version of that request.
    struct Range {
      std::int16_t key = 0, lowest = 0, highest = 0;
      std::int8_t tags = 0;
      void fields(auto& f) { f(key), f(lowest), f(highest), f.since(3, tags); }
    };
    Code error = Code::kNone;
    std::vector<Range> keys;
    std::int32_t throttle_ms = 0;
    std::int8_t tags = 0;
    void fields(auto& f) {
      f(error);
      if (f.version() < 3) {
        f(keys);
      } else {
        auto count = static_cast<std::int8_t>(keys.size() + 1);
        f(count);
        keys.resize(count < 1 ? 0 : static_cast<std::size_t>(count - 1));
        for (Range& range : keys) f(range);
      }
      f.since(1, throttle_ms), f.since(3, tags);
    }
  };
};

struct SaslHandshake {
  std::string mechanism;
  void fields(auto& f) { f(mechanism); }

  struct Response {
    Code error = Code::kNone;
    std::vector<std::string> mechanisms;
    void fields(auto& f) { f(error), f(mechanisms); }
  };
};

struct SaslAuthenticate {
  static constexpr std::int16_t kFlexibleFrom = 2;
  // Kafka's auth_bytes: one message of the SASL exchange.
  Blob token;
  void fields(auto& f) { f(token); }

  struct Response {
    static constexpr std::int16_t kFlexibleFrom = SaslAuthenticate::kFlexibleFrom;
    Code error = Code::kNone;
    std::optional<std::string> message;
    Blob token;
    std::int64_t lifetime_ms = 0;
    void fields(auto& f) { f(error), f(message), f(token), f.since(1, lifetime_ms); }
  };
};

struct Metadata {
  // The first version that uses the flexible encoding (KIP-482).
  static constexpr std::int16_t kFlexibleFrom = 9;
  // A topic is requested by its ID if the name is empty.
  struct Topic {
    std::string name{};
    Uuid id{};
    void fields(auto& f) { f.since(10, id), f(name); }
  };
  // Null requests all topics. In version 0, an empty list requests all topics.
  std::optional<std::vector<Topic>> topics;
  // Kafka's allow_auto_topic_creation.
  bool may_create = true;
  bool wants_cluster_operations = false, wants_topic_operations = false;
  void fields(auto& f) {
    f(topics), f.since(4, may_create);
    f.between(8, 10, wants_cluster_operations), f.since(8, wants_topic_operations);
  }

  struct Response {
    static constexpr std::int16_t kFlexibleFrom = Metadata::kFlexibleFrom;
    struct Broker {
      std::int32_t node = 0;
      std::string host;
      std::int32_t port = 0;
      std::optional<std::string> rack{};
      void fields(auto& f) { f(node), f(host), f(port), f.since(1, rack); }
    };
    struct Partition {
      Code error = Code::kNone;
      std::int32_t partition = 0, leader = -1, leader_epoch = -1;
      std::vector<std::int32_t> replicas{}, in_sync{}, offline{};
      void fields(auto& f) {
        f(error), f(partition), f(leader), f.since(7, leader_epoch);
        f(replicas), f(in_sync), f.since(5, offline);
      }
    };
    struct Topic {
      Code error = Code::kNone;
      // Empty if the topic was requested by an unknown ID. Kafka sends null, on which the network
      // thread of a Java 4.4 consumer throws an exception.
      std::string name;
      Uuid id{};
      bool internal = false;
      std::vector<Partition> partitions{};
      std::int32_t operations = kNoOperations;
      void fields(auto& f) {
        f(error), f(name), f.since(10, id), f.since(1, internal), f(partitions);
        f.since(8, operations);
      }
    };
    std::int32_t throttle_ms = 0;
    std::vector<Broker> brokers;
    std::optional<std::string> cluster;
    std::int32_t controller = -1;
    std::vector<Topic> topics;
    std::int32_t operations = kNoOperations;
    void fields(auto& f) {
      f.since(3, throttle_ms), f(brokers), f.since(2, cluster), f.since(1, controller);
      f(topics), f.between(8, 10, operations);
    }
  };
};

struct DescribeCluster {
  static constexpr std::int16_t kFlexibleFrom = 0;
  // The values of `endpoint_type` (KIP-919).
  static constexpr std::int8_t kBrokers = 1, kControllers = 2;

  bool wants_operations = false;
  std::int8_t endpoint_type = kBrokers;
  // Also list the brokers that are down (KIP-1073).
  bool wants_fenced = false;
  void fields(auto& f) { f(wants_operations), f.since(1, endpoint_type), f.since(2, wants_fenced); }

  struct Response {
    static constexpr std::int16_t kFlexibleFrom = 0;
    struct Broker {
      std::int32_t node = 0;
      std::string host;
      std::int32_t port = 0;
      std::optional<std::string> rack{};
      bool fenced = false;
      void fields(auto& f) { f(node), f(host), f(port), f(rack), f.since(2, fenced); }
    };
    std::int32_t throttle_ms = 0;
    Code error = Code::kNone;
    std::optional<std::string> message;
    std::int8_t endpoint_type = kBrokers;
    std::string cluster;
    std::int32_t controller = -1;
    std::vector<Broker> brokers;
    std::int32_t operations = kNoOperations;
    void fields(auto& f) {
      f(throttle_ms), f(error), f(message), f.since(1, endpoint_type), f(cluster), f(controller);
      f(brokers), f(operations);
    }
  };
};

// A topic with one element for each partition that a message concerns. The element is a struct, or
// just the partition number.
template <class Partition>
struct TopicOf {
  std::string name;
  std::vector<Partition> partitions{};
  void fields(auto& f) { f(name), f(partitions); }
};

struct InitProducerId {
  static constexpr std::int16_t kFlexibleFrom = 2;
  std::optional<std::string> transactional_id;
  std::int32_t transaction_timeout_ms = 0;
  // The producer's previous ID and epoch (KIP-360). Without a transactional ID they are ignored, as
  // in Kafka.
  std::int64_t producer = -1;
  std::int16_t epoch = -1;
  void fields(auto& f) {
    f(transactional_id), f(transaction_timeout_ms), f.since(3, producer), f.since(3, epoch);
  }

  struct Response {
    static constexpr std::int16_t kFlexibleFrom = InitProducerId::kFlexibleFrom;
    std::int32_t throttle_ms = 0;
    Code error = Code::kNone;
    std::int64_t producer = -1;
    std::int16_t epoch = -1;
    void fields(auto& f) { f(throttle_ms), f(error), f(producer), f(epoch); }
  };
};

struct Produce {
  static constexpr std::int16_t kFlexibleFrom = 9;
  struct Partition {
    std::int32_t partition = 0;
    Records records;
    void fields(auto& f) { f(partition), f(records); }
  };
  std::optional<std::string> transactional_id;
  // With 0, the client gets no response. With 1 or -1, it gets one.
  std::int16_t acks = -1;
  std::int32_t timeout_ms = 0;
  std::vector<TopicOf<Partition>> topics;
  void fields(auto& f) { f.since(3, transactional_id), f(acks), f(timeout_ms), f(topics); }

  struct Response {
    static constexpr std::int16_t kFlexibleFrom = Produce::kFlexibleFrom;
    // A record that has caused the refusal of its batch (KIP-467). The node identifies none.
    struct RecordError {
      std::int32_t position = 0;
      std::optional<std::string> message{};
      void fields(auto& f) { f(position), f(message); }
    };
    struct Partition {
      std::int32_t partition = 0;
      Code error = Code::kNone;
      std::int64_t base_offset = -1;
      // Kafka's log_append_time. -1 means that the records keep the producer's timestamps.
      std::int64_t append_time_ms = -1;
      std::int64_t start_offset = -1;
      std::vector<RecordError> record_errors{};
      std::optional<std::string> message{};
      void fields(auto& f) {
        f(partition), f(error), f(base_offset), f.since(2, append_time_ms);
        f.since(5, start_offset), f.since(8, record_errors), f.since(8, message);
      }
    };
    std::vector<TopicOf<Partition>> topics;
    std::int32_t throttle_ms = 0;
    void fields(auto& f) { f(topics), f.since(1, throttle_ms); }
  };
};

struct Fetch {
  static constexpr std::int16_t kFlexibleFrom = 12;
  struct Partition {
    std::int32_t partition = 0, leader_epoch = -1;
    std::int64_t offset = 0;
    std::int32_t last_fetched_epoch = -1;
    std::int64_t start_offset = -1;
    std::int32_t bytes_max = 0;
    void fields(auto& f) {
      f(partition), f.since(9, leader_epoch), f(offset), f.since(12, last_fetched_epoch);
      f.since(5, start_offset), f(bytes_max);
    }
  };
  std::int32_t replica = -1, wait_ms = 0, bytes_min = 0, bytes_max = 0;
  std::int8_t isolation = 0;
  std::int32_t session = 0, session_epoch = -1;
  std::vector<TopicOf<Partition>> topics;
  // The partitions to remove from an incremental fetch session (KIP-227).
  std::vector<TopicOf<std::int32_t>> forgotten;
  std::string rack;
  void fields(auto& f) {
    f(replica), f(wait_ms), f(bytes_min), f(bytes_max), f(isolation);
    f.since(7, session), f.since(7, session_epoch), f(topics), f.since(7, forgotten);
    f.since(11, rack);
  }

  struct Response {
    static constexpr std::int16_t kFlexibleFrom = Fetch::kFlexibleFrom;
    struct Aborted {
      std::int64_t producer = 0, first_offset = 0;
      void fields(auto& f) { f(producer), f(first_offset); }
    };
    struct Partition {
      std::int32_t partition = 0;
      Code error = Code::kNone;
      // Kafka's high watermark, last stable offset and log start offset.
      std::int64_t watermark = -1, stable_offset = -1, start_offset = -1;
      std::vector<Aborted> aborted{};
      std::int32_t preferred_replica = -1;
      Records records{};
      void fields(auto& f) {
        f(partition), f(error), f(watermark), f(stable_offset), f.since(5, start_offset);
        f(aborted), f.since(11, preferred_replica), f(records);
      }
    };
    std::int32_t throttle_ms = 0;
    Code error = Code::kNone;
    // The id of the fetch session (KIP-227). 0 means that there is none, so the client keeps
    // sending full requests.
    std::int32_t session = 0;
    std::vector<TopicOf<Partition>> topics;
    void fields(auto& f) { f(throttle_ms), f.since(7, error), f.since(7, session), f(topics); }
  };
};

struct ListOffsets {
  static constexpr std::int16_t kFlexibleFrom = 6;
  static constexpr std::int64_t kLatest = -1;
  static constexpr std::int64_t kEarliest = -2;

  struct Partition {
    std::int32_t partition = 0, leader_epoch = -1;
    // The timestamp to look up, or kLatest or kEarliest.
    std::int64_t time_ms = 0;
    void fields(auto& f) { f(partition), f.since(4, leader_epoch), f(time_ms); }
  };
  std::int32_t replica = -1;
  std::int8_t isolation = 0;
  std::vector<TopicOf<Partition>> topics;
  void fields(auto& f) { f(replica), f.since(2, isolation), f(topics); }

  struct Response {
    static constexpr std::int16_t kFlexibleFrom = ListOffsets::kFlexibleFrom;
    struct Partition {
      std::int32_t partition = 0;
      Code error = Code::kNone;
      std::int64_t time_ms = -1, offset = -1;
      std::int32_t leader_epoch = -1;
      void fields(auto& f) {
        f(partition), f(error), f(time_ms), f(offset), f.since(4, leader_epoch);
      }
    };
    std::int32_t throttle_ms = 0;
    std::vector<TopicOf<Partition>> topics;
    void fields(auto& f) { f.since(2, throttle_ms), f(topics); }
  };
};

}  // namespace lignum::server::kafka
