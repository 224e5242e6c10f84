#pragma once

// The messages by which Kafka clients manage topics. Each request struct has its name from Kafka's
// protocol guide and contains its Response. fields() lists the fields in wire order for the Reader
// and Writer of codec.h: f(x) is a field of every API version, f.since(n, x) exists from version n
// on, and f.between(n, m, x) in versions n to m. TopicOf<P> is a topic name with a list of P, one
// for each partition. A setting is what Kafka calls a config, and a placement is a replica
// assignment.

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/record_messages.h"

namespace lignum::server::kafka {

// The values of Resource::type in the messages that describe and alter settings.
inline constexpr std::int8_t kTopicResource = 2;
inline constexpr std::int8_t kBrokerResource = 4;

struct Setting {
  std::string name;
  // nullopt selects the setting's default value.
  std::optional<std::string> value;
  void fields(auto& f) { f(name), f(value); }
};

struct CreateTopics {
  static constexpr std::int16_t kFlexibleFrom = 5;
  struct Placement {
    std::int32_t partition = 0;
    std::vector<std::int32_t> nodes;
    void fields(auto& f) { f(partition), f(nodes); }
  };
  struct Topic {
    std::string name;
    // The partition count and the replication factor. -1 selects the server's default.
    std::int32_t partitions = -1;
    std::int16_t replicas = -1;
    std::vector<Placement> placements;
    std::vector<Setting> settings;
    void fields(auto& f) { f(name), f(partitions), f(replicas), f(placements), f(settings); }
  };
  std::vector<Topic> topics;
  std::int32_t timeout_ms = 0;
  bool validate_only = false;
  void fields(auto& f) { f(topics), f(timeout_ms), f.since(1, validate_only); }

  struct Response {
    static constexpr std::int16_t kFlexibleFrom = CreateTopics::kFlexibleFrom;
    // The members are those of DescribeConfigs::Response::Entry.
    struct Entry {
      std::string name;
      std::optional<std::string> value;
      bool read_only = false;
      std::int8_t source = 0;
      bool sensitive = false;
      void fields(auto& f) { f(name), f(value), f(read_only), f(source), f(sensitive); }
    };
    struct Topic {
      std::string name;
      Uuid id{};
      Code error = Code::kNone;
      std::optional<std::string> message{};
      // What the topic has, or would have with `validate_only` (KIP-525).
      std::int32_t partitions = -1;
      std::int16_t replicas = -1;
      std::vector<Entry> settings{};
      void fields(auto& f) {
        f(name), f.since(7, id), f(error), f.since(1, message);
        f.since(5, partitions), f.since(5, replicas), f.since(5, settings);
      }
    };
    std::int32_t throttle_ms = 0;
    std::vector<Topic> topics;
    void fields(auto& f) { f.since(2, throttle_ms), f(topics); }
  };
};

struct DeleteTopics {
  static constexpr std::int16_t kFlexibleFrom = 4;
  // Has either a name or an ID.
  struct Target {
    std::string name{};
    Uuid id{};
    void fields(auto& f) { f(name), f(id); }
  };
  std::vector<std::string> topics{};
  std::vector<Target> targets{};
  std::int32_t timeout_ms = 0;
  void fields(auto& f) { f.between(0, 5, topics), f.since(6, targets), f(timeout_ms); }

  struct Response {
    static constexpr std::int16_t kFlexibleFrom = DeleteTopics::kFlexibleFrom;
    struct Topic {
      // Null if the topic was requested by an unknown ID.
      std::optional<std::string> name;
      Uuid id{};
      Code error = Code::kNone;
      std::optional<std::string> message{};
      void fields(auto& f) { f(name), f.since(6, id), f(error), f.since(5, message); }
    };
    std::int32_t throttle_ms = 0;
    std::vector<Topic> topics;
    void fields(auto& f) { f.since(1, throttle_ms), f(topics); }
  };
};

struct CreatePartitions {
  static constexpr std::int16_t kFlexibleFrom = 2;
  struct Placement {
    std::vector<std::int32_t> nodes;
    void fields(auto& f) { f(nodes); }
  };
  struct Topic {
    std::string name;
    // The new total number of partitions, not the number to add.
    std::int32_t partitions = 0;
    std::optional<std::vector<Placement>> placements;
    void fields(auto& f) { f(name), f(partitions), f(placements); }
  };
  std::vector<Topic> topics;
  std::int32_t timeout_ms = 0;
  bool validate_only = false;
  void fields(auto& f) { f(topics), f(timeout_ms), f(validate_only); }

  struct Response {
    static constexpr std::int16_t kFlexibleFrom = CreatePartitions::kFlexibleFrom;
    struct Topic {
      std::string name;
      Code error = Code::kNone;
      std::optional<std::string> message{};
      void fields(auto& f) { f(name), f(error), f(message); }
    };
    std::int32_t throttle_ms = 0;
    std::vector<Topic> topics;
    void fields(auto& f) { f(throttle_ms), f(topics); }
  };
};

struct AlterPartitionReassignments {
  static constexpr std::int16_t kFlexibleFrom = 0;
  struct Partition {
    std::int32_t partition = 0;
    // The brokers that should have the replicas. nullopt cancels a reassignment.
    std::optional<std::vector<std::int32_t>> replicas{};
    void fields(auto& f) { f(partition), f(replicas); }
  };
  std::int32_t timeout_ms = 0;
  std::vector<TopicOf<Partition>> topics;
  void fields(auto& f) { f(timeout_ms), f(topics); }

  struct Response {
    static constexpr std::int16_t kFlexibleFrom = 0;
    struct Partition {
      std::int32_t partition = 0;
      Code error = Code::kNone;
      std::optional<std::string> message{};
      void fields(auto& f) { f(partition), f(error), f(message); }
    };
    std::int32_t throttle_ms = 0;
    Code error = Code::kNone;
    std::optional<std::string> message;
    std::vector<TopicOf<Partition>> topics;
    void fields(auto& f) { f(throttle_ms), f(error), f(message), f(topics); }
  };
};

struct ListPartitionReassignments {
  static constexpr std::int16_t kFlexibleFrom = 0;
  std::int32_t timeout_ms = 0;
  // nullopt selects all partitions of all topics.
  std::optional<std::vector<TopicOf<std::int32_t>>> topics;
  void fields(auto& f) { f(timeout_ms), f(topics); }

  struct Response {
    static constexpr std::int16_t kFlexibleFrom = 0;
    struct Partition {
      std::int32_t partition = 0;
      std::vector<std::int32_t> replicas, adding, removing;
      void fields(auto& f) { f(partition), f(replicas), f(adding), f(removing); }
    };
    std::int32_t throttle_ms = 0;
    Code error = Code::kNone;
    std::optional<std::string> message;
    // Only the partitions that are being reassigned.
    std::vector<TopicOf<Partition>> topics;
    void fields(auto& f) { f(throttle_ms), f(error), f(message), f(topics); }
  };
};

struct DeleteRecords {
  static constexpr std::int16_t kFlexibleFrom = 2;
  struct Partition {
    std::int32_t partition = 0;
    // The first offset to keep. -1 deletes all records.
    std::int64_t offset = 0;
    void fields(auto& f) { f(partition), f(offset); }
  };
  std::vector<TopicOf<Partition>> topics;
  std::int32_t timeout_ms = 0;
  void fields(auto& f) { f(topics), f(timeout_ms); }

  struct Response {
    static constexpr std::int16_t kFlexibleFrom = DeleteRecords::kFlexibleFrom;
    struct Partition {
      std::int32_t partition = 0;
      // The first retained offset after the deletion (Kafka's low watermark).
      std::int64_t start_offset = -1;
      Code error = Code::kNone;
      void fields(auto& f) { f(partition), f(start_offset), f(error); }
    };
    std::int32_t throttle_ms = 0;
    std::vector<TopicOf<Partition>> topics;
    void fields(auto& f) { f(throttle_ms), f(topics); }
  };
};

struct DescribeConfigs {
  static constexpr std::int16_t kFlexibleFrom = 4;
  struct Resource {
    std::int8_t type = 0;
    std::string name;
    // The names of the settings to describe. nullopt or an empty list selects all settings.
    std::optional<std::vector<std::string>> settings;
    void fields(auto& f) { f(type), f(name), f(settings); }
  };
  std::vector<Resource> resources;
  bool wants_synonyms = false, wants_documentation = false;
  void fields(auto& f) {
    f(resources), f.since(1, wants_synonyms), f.since(3, wants_documentation);
  }

  struct Response {
    static constexpr std::int16_t kFlexibleFrom = DescribeConfigs::kFlexibleFrom;
    // The values of `source`: the setting was set on the topic, or has its default value.
    static constexpr std::int8_t kOfTopic = 1;
    static constexpr std::int8_t kDefault = 5;

    // One of the settings from which an Entry can get its value, in order of precedence.
    struct Synonym {
      std::string name;
      std::optional<std::string> value;
      std::int8_t source = 0;
      void fields(auto& f) { f(name), f(value), f(source); }
    };
    struct Entry {
      std::string name;
      std::optional<std::string> value;
      bool read_only = false, is_default = false;
      std::int8_t source = 0;
      bool sensitive = false;
      std::vector<Synonym> synonyms{};
      // The data type of the value (Kafka's ConfigType); 0 means unknown.
      std::int8_t type = 0;
      std::optional<std::string> documentation{};
      void fields(auto& f) {
        f(name), f(value), f(read_only), f.between(0, 0, is_default), f.since(1, source);
        f(sensitive), f.since(1, synonyms), f.since(3, type), f.since(3, documentation);
      }
    };
    struct Resource {
      Code error = Code::kNone;
      std::optional<std::string> message{};
      std::int8_t type = 0;
      std::string name;
      std::vector<Entry> settings{};
      void fields(auto& f) { f(error), f(message), f(type), f(name), f(settings); }
    };
    std::int32_t throttle_ms = 0;
    std::vector<Resource> resources;
    void fields(auto& f) { f(throttle_ms), f(resources); }
  };
};

// The response to AlterConfigs and IncrementalAlterConfigs.
struct AlterConfigsResponse {
  struct Resource {
    Code error = Code::kNone;
    std::optional<std::string> message{};
    std::int8_t type = 0;
    std::string name;
    void fields(auto& f) { f(error), f(message), f(type), f(name); }
  };
  std::int32_t throttle_ms = 0;
  std::vector<Resource> resources;
  void fields(auto& f) { f(throttle_ms), f(resources); }
};

// Replaces all settings of each resource. Settings that are not named get their defaults.
struct AlterConfigs {
  static constexpr std::int16_t kFlexibleFrom = 2;
  struct Resource {
    std::int8_t type = 0;
    std::string name;
    std::vector<Setting> settings;
    void fields(auto& f) { f(type), f(name), f(settings); }
  };
  std::vector<Resource> resources;
  bool validate_only = false;
  void fields(auto& f) { f(resources), f(validate_only); }

  struct Response : AlterConfigsResponse {
    static constexpr std::int16_t kFlexibleFrom = AlterConfigs::kFlexibleFrom;
  };
};

// Changes only the named settings of each resource.
struct IncrementalAlterConfigs {
  static constexpr std::int16_t kFlexibleFrom = 1;
  // The values of Change::operation. kDelete restores the default. kAppend and kSubtract add and
  // remove items of a setting that is a list.
  static constexpr std::int8_t kSet = 0;
  static constexpr std::int8_t kDelete = 1;
  static constexpr std::int8_t kAppend = 2;
  static constexpr std::int8_t kSubtract = 3;

  struct Change {
    std::string name;
    std::int8_t operation = kSet;
    std::optional<std::string> value;
    void fields(auto& f) { f(name), f(operation), f(value); }
  };
  struct Resource {
    std::int8_t type = 0;
    std::string name;
    std::vector<Change> changes;
    void fields(auto& f) { f(type), f(name), f(changes); }
  };
  std::vector<Resource> resources;
  bool validate_only = false;
  void fields(auto& f) { f(resources), f(validate_only); }

  struct Response : AlterConfigsResponse {
    static constexpr std::int16_t kFlexibleFrom = IncrementalAlterConfigs::kFlexibleFrom;
  };
};

struct DescribeLogDirs {
  static constexpr std::int16_t kFlexibleFrom = 2;
  // The partitions to describe; nullopt selects all partitions of all topics.
  std::optional<std::vector<TopicOf<std::int32_t>>> topics;
  void fields(auto& f) { f(topics); }

  struct Response {
    static constexpr std::int16_t kFlexibleFrom = DescribeLogDirs::kFlexibleFrom;
    struct Partition {
      std::int32_t partition = 0;
      std::int64_t bytes = 0;
      // These two describe a replica that is moving between the directories of a broker.
      std::int64_t offset_lag = 0;
      bool is_future = false;
      void fields(auto& f) { f(partition), f(bytes), f(offset_lag), f(is_future); }
    };
    struct Directory {
      Code error = Code::kNone;
      std::string path;
      std::vector<TopicOf<Partition>> topics{};
      void fields(auto& f) { f(error), f(path), f(topics); }
    };
    std::int32_t throttle_ms = 0;
    std::vector<Directory> directories;
    void fields(auto& f) { f(throttle_ms), f(directories); }
  };
};

// An ACL, or a filter for ACLs, in which null matches everything. Lignum refuses the three requests
// below, so the lists of ACLs in their responses are always empty, and their elements are not
// modeled.
struct Acl {
  std::int8_t resource_type = 0;
  std::optional<std::string> resource{};
  std::int8_t pattern_type = 0;
  std::optional<std::string> principal{}, host{};
  std::int8_t operation = 0, permission = 0;
  void fields(auto& f) {
    f(resource_type), f(resource), f.since(1, pattern_type), f(principal), f(host);
    f(operation), f(permission);
  }
};
using NoAcls = std::vector<std::int8_t>;

struct DescribeAcls : Acl {
  static constexpr std::int16_t kFlexibleFrom = 2;

  struct Response {
    static constexpr std::int16_t kFlexibleFrom = DescribeAcls::kFlexibleFrom;
    std::int32_t throttle_ms = 0;
    Code error = Code::kNone;
    std::optional<std::string> message;
    NoAcls acls{};
    void fields(auto& f) { f(throttle_ms), f(error), f(message), f(acls); }
  };
};

struct CreateAcls {
  static constexpr std::int16_t kFlexibleFrom = 2;
  std::vector<Acl> acls;
  void fields(auto& f) { f(acls); }

  struct Response {
    static constexpr std::int16_t kFlexibleFrom = CreateAcls::kFlexibleFrom;
    struct Outcome {
      Code error = Code::kNone;
      std::optional<std::string> message;
      void fields(auto& f) { f(error), f(message); }
    };
    std::int32_t throttle_ms = 0;
    std::vector<Outcome> outcomes;
    void fields(auto& f) { f(throttle_ms), f(outcomes); }
  };
};

struct DeleteAcls {
  static constexpr std::int16_t kFlexibleFrom = 2;
  std::vector<Acl> filters;
  void fields(auto& f) { f(filters); }

  struct Response {
    static constexpr std::int16_t kFlexibleFrom = DeleteAcls::kFlexibleFrom;
    struct Outcome {
      Code error = Code::kNone;
      std::optional<std::string> message;
      NoAcls deleted{};
      void fields(auto& f) { f(error), f(message), f(deleted); }
    };
    std::int32_t throttle_ms = 0;
    std::vector<Outcome> outcomes;
    void fields(auto& f) { f(throttle_ms), f(outcomes); }
  };
};

}  // namespace lignum::server::kafka
