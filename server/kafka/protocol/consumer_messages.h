#pragma once

// The requests and responses of Kafka's consumer groups, in the classic protocol. Each struct is
// the request of that name in Kafka's protocol guide, and fields() lists its fields in wire order
// for the Reader and Writer of codec.h. In fields(), f(x) is a field of every supported version,
// f.since(v, x) exists from version v on, and f.between(a, b, x) in versions a to b. A field that a
// version lacks keeps its default. Code is a Kafka error code, Blob is Kafka's BYTES, and
// TopicOf<T> is a topic name with one T per partition; TopicOf<std::int32_t> lists partition
// numbers.
//
// Field names are shortened: `member` is member_id, `instance` is group_instance_id (KIP-345),
// `data` is a member's protocol metadata, `text` is the metadata string of a committed offset, and
// `operations` is authorized_operations.

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/record_messages.h"

namespace lignum::server::kafka {

struct FindCoordinator {
  std::string group;
  // Kafka's key_type: `group` names a consumer group (0), a transactional id (1) or a share group
  // (2).
  std::int8_t kind = 0;
  void fields(auto& f) { f(group), f.since(1, kind); }

  struct Response {
    std::int32_t throttle_ms = 0;
    Code error = Code::kNone;
    std::optional<std::string> message;
    std::int32_t node = -1;
    std::string host;
    std::int32_t port = -1;
    void fields(auto& f) {
      f.since(1, throttle_ms), f(error), f.since(1, message), f(node), f(host), f(port);
    }
  };
};

struct JoinGroup {
  struct Protocol {
    std::string name;
    Blob data;
    void fields(auto& f) { f(name), f(data); }
  };
  std::string group;
  // The session timeout and the rebalance timeout.
  std::int32_t session_ms = 0, rebalance_ms = -1;
  std::string member;
  std::optional<std::string> instance;
  std::string protocol_type;
  std::vector<Protocol> protocols;
  void fields(auto& f) {
    f(group), f(session_ms), f.since(1, rebalance_ms), f(member), f.since(5, instance);
    f(protocol_type), f(protocols);
  }

  struct Response {
    struct Member {
      std::string member;
      std::optional<std::string> instance;
      Blob data;
      void fields(auto& f) { f(member), f.since(5, instance), f(data); }
    };
    std::int32_t throttle_ms = 0;
    Code error = Code::kNone;
    std::int32_t generation = -1;
    // The chosen protocol, the member id of the consumer group's leader, and the member id of the
    // recipient.
    std::string protocol, leader, member;
    std::vector<Member> members;
    void fields(auto& f) {
      f.since(2, throttle_ms), f(error), f(generation), f(protocol), f(leader), f(member),
          f(members);
    }
  };
};

struct SyncGroup {
  // The assignment of one member.
  struct Part {
    std::string member;
    Blob assignment;
    void fields(auto& f) { f(member), f(assignment); }
  };
  std::string group;
  std::int32_t generation = -1;
  std::string member;
  std::optional<std::string> instance;
  std::vector<Part> assignments;
  void fields(auto& f) { f(group), f(generation), f(member), f.since(3, instance), f(assignments); }

  struct Response {
    std::int32_t throttle_ms = 0;
    Code error = Code::kNone;
    Blob assignment;
    void fields(auto& f) { f.since(1, throttle_ms), f(error), f(assignment); }
  };
};

// Not a request: the leading fields of a member's `data` for the protocol type "consumer".
struct ConsumerSubscription {
  std::int16_t version = 0;
  std::vector<std::string> topics;
  void fields(auto& f) { f(version), f(topics); }
};

// Not a request: the leading fields of an `assignment` for the protocol type "consumer".
struct ConsumerAssignment {
  std::int16_t version = 0;
  std::vector<TopicOf<std::int32_t>> topics;
  void fields(auto& f) { f(version), f(topics); }
};

struct Heartbeat {
  std::string group;
  std::int32_t generation = -1;
  std::string member;
  std::optional<std::string> instance;
  void fields(auto& f) { f(group), f(generation), f(member), f.since(3, instance); }

  struct Response {
    std::int32_t throttle_ms = 0;
    Code error = Code::kNone;
    void fields(auto& f) { f.since(1, throttle_ms), f(error); }
  };
};

struct LeaveGroup {
  struct Member {
    std::string member;
    std::optional<std::string> instance{};
    void fields(auto& f) { f(member), f(instance); }
  };
  std::string group;
  std::string member;
  std::vector<Member> members;
  void fields(auto& f) { f(group), f.between(0, 2, member), f.since(3, members); }

  struct Response {
    struct Member {
      std::string member;
      std::optional<std::string> instance;
      Code error = Code::kNone;
      void fields(auto& f) { f(member), f(instance), f(error); }
    };
    std::int32_t throttle_ms = 0;
    Code error = Code::kNone;
    std::vector<Member> members;
    void fields(auto& f) { f.since(1, throttle_ms), f(error), f.since(3, members); }
  };
};

struct OffsetCommit {
  struct Partition {
    std::int32_t partition = 0;
    std::int64_t offset = 0;
    std::int32_t leader_epoch = -1;
    std::int64_t time_ms = -1;
    std::string text;
    void fields(auto& f) {
      f(partition), f(offset), f.since(6, leader_epoch), f.between(1, 1, time_ms), f(text);
    }
  };
  std::string group;
  std::int32_t generation = -1;
  std::string member;
  std::optional<std::string> instance;
  std::int64_t retention_ms = -1;
  std::vector<TopicOf<Partition>> topics;
  void fields(auto& f) {
    f(group), f(generation), f(member), f.since(7, instance), f.between(2, 4, retention_ms);
    f(topics);
  }

  struct Response {
    struct Partition {
      std::int32_t partition = 0;
      Code error = Code::kNone;
      void fields(auto& f) { f(partition), f(error); }
    };
    std::int32_t throttle_ms = 0;
    std::vector<TopicOf<Partition>> topics;
    void fields(auto& f) { f.since(3, throttle_ms), f(topics); }
  };
};

struct OffsetFetch {
  std::string group;
  // Null requests all partitions that have a committed offset.
  std::optional<std::vector<TopicOf<std::int32_t>>> topics;
  void fields(auto& f) { f(group), f(topics); }

  struct Response {
    struct Partition {
      std::int32_t partition = 0;
      // The offset is -1 if none was committed.
      std::int64_t offset = -1;
      std::int32_t leader_epoch = -1;
      std::string text{};
      Code error = Code::kNone;
      void fields(auto& f) { f(partition), f(offset), f.since(5, leader_epoch), f(text), f(error); }
    };
    std::int32_t throttle_ms = 0;
    std::vector<TopicOf<Partition>> topics;
    Code error = Code::kNone;
    void fields(auto& f) { f.since(3, throttle_ms), f(topics), f.since(2, error); }
  };
};

struct OffsetDelete {
  std::string group;
  std::vector<TopicOf<std::int32_t>> topics;
  void fields(auto& f) { f(group), f(topics); }

  struct Response {
    using Partition = OffsetCommit::Response::Partition;
    Code error = Code::kNone;
    std::int32_t throttle_ms = 0;
    std::vector<TopicOf<Partition>> topics;
    void fields(auto& f) { f(error), f(throttle_ms), f(topics); }
  };
};

struct ListGroups {
  // The first version that uses the flexible encoding (KIP-482).
  static constexpr std::int16_t kFlexibleFrom = 3;
  // Selects the consumer groups with one of these states (KIP-518) and types (KIP-848). An empty
  // list matches all.
  std::vector<std::string> states{}, types{};
  void fields(auto& f) { f.since(4, states), f.since(5, types); }

  struct Response {
    static constexpr std::int16_t kFlexibleFrom = ListGroups::kFlexibleFrom;
    struct Group {
      std::string name, protocol_type, state, type;
      void fields(auto& f) { f(name), f(protocol_type), f.since(4, state), f.since(5, type); }
    };
    std::int32_t throttle_ms = 0;
    Code error = Code::kNone;
    std::vector<Group> groups;
    void fields(auto& f) { f.since(1, throttle_ms), f(error), f(groups); }
  };
};

struct DescribeGroups {
  std::vector<std::string> groups;
  bool wants_operations = false;
  void fields(auto& f) { f(groups), f.since(3, wants_operations); }

  struct Response {
    struct Member {
      std::string member;
      std::optional<std::string> instance{};
      // Kafka's client_id and client_host.
      std::string client, host;
      Blob data{}, assignment{};
      void fields(auto& f) {
        f(member), f.since(4, instance), f(client), f(host), f(data), f(assignment);
      }
    };
    struct Group {
      Code error = Code::kNone;
      std::string name, state{}, protocol_type{}, protocol{};
      std::vector<Member> members{};
      std::int32_t operations = kNoOperations;
      void fields(auto& f) {
        f(error), f(name), f(state), f(protocol_type), f(protocol), f(members);
        f.since(3, operations);
      }
    };
    std::int32_t throttle_ms = 0;
    std::vector<Group> groups;
    void fields(auto& f) { f.since(1, throttle_ms), f(groups); }
  };
};

struct DeleteGroups {
  std::vector<std::string> groups;
  void fields(auto& f) { f(groups); }

  struct Response {
    struct Group {
      std::string name;
      Code error = Code::kNone;
      void fields(auto& f) { f(name), f(error); }
    };
    std::int32_t throttle_ms = 0;
    std::vector<Group> groups;
    void fields(auto& f) { f(throttle_ms), f(groups); }
  };
};

}  // namespace lignum::server::kafka
