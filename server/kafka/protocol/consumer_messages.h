#pragma once

// The requests and responses of Kafka's consumer groups, in the classic protocol and in the
// consumer protocol (KIP-848). Each struct is the request of that name in Kafka's protocol guide,
// and fields() lists its fields in wire order for the Reader and Writer of codec.h. In fields(),
// f(x) is a field of every supported version, f.since(v, x) exists from version v on, and
// f.between(a, b, x) in versions a to b. A field that a version lacks keeps its default. Versions
// from kFlexibleFrom on use the flexible encoding (KIP-482). Code is a Kafka error code, Blob is
// Kafka's BYTES, and TopicOf<T> is a topic name with one T per partition; TopicOf<std::int32_t>
// lists partition numbers.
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
  static constexpr std::int16_t kFlexibleFrom = 3;
  std::string group;
  // Kafka's key_type: `group` names a consumer group (0), a transactional id (1) or a share group
  // (2).
  std::int8_t kind = 0;
  void fields(auto& f) { f(group), f.since(1, kind); }

  struct Response {
    static constexpr std::int16_t kFlexibleFrom = FindCoordinator::kFlexibleFrom;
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
  static constexpr std::int16_t kFlexibleFrom = 6;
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
    static constexpr std::int16_t kFlexibleFrom = JoinGroup::kFlexibleFrom;
    struct Member {
      std::string member;
      std::optional<std::string> instance;
      Blob data;
      void fields(auto& f) { f(member), f.since(5, instance), f(data); }
    };
    std::int32_t throttle_ms = 0;
    Code error = Code::kNone;
    std::int32_t generation = -1;
    std::optional<std::string> protocol_type{};
    // The chosen protocol, the member id of the consumer group's leader, and the member id of the
    // recipient.
    std::string protocol, leader, member;
    std::vector<Member> members;
    void fields(auto& f) {
      f.since(2, throttle_ms), f(error), f(generation), f.since(7, protocol_type);
      f(protocol), f(leader), f(member), f(members);
    }
  };
};

struct SyncGroup {
  static constexpr std::int16_t kFlexibleFrom = 4;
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
  std::optional<std::string> protocol_type{}, protocol{};
  std::vector<Part> assignments;
  void fields(auto& f) {
    f(group), f(generation), f(member), f.since(3, instance);
    f.since(5, protocol_type), f.since(5, protocol), f(assignments);
  }

  struct Response {
    static constexpr std::int16_t kFlexibleFrom = SyncGroup::kFlexibleFrom;
    std::int32_t throttle_ms = 0;
    Code error = Code::kNone;
    std::optional<std::string> protocol_type{}, protocol{};
    Blob assignment;
    void fields(auto& f) {
      f.since(1, throttle_ms), f(error), f.since(5, protocol_type), f.since(5, protocol);
      f(assignment);
    }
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
  static constexpr std::int16_t kFlexibleFrom = 4;
  std::string group;
  std::int32_t generation = -1;
  std::string member;
  std::optional<std::string> instance;
  void fields(auto& f) { f(group), f(generation), f(member), f.since(3, instance); }

  struct Response {
    static constexpr std::int16_t kFlexibleFrom = Heartbeat::kFlexibleFrom;
    std::int32_t throttle_ms = 0;
    Code error = Code::kNone;
    void fields(auto& f) { f.since(1, throttle_ms), f(error); }
  };
};

struct LeaveGroup {
  static constexpr std::int16_t kFlexibleFrom = 4;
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
    static constexpr std::int16_t kFlexibleFrom = LeaveGroup::kFlexibleFrom;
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

// The only request of a member in the consumer protocol. A field that is null, or -1, has not
// changed since the member's last successful heartbeat.
struct ConsumerGroupHeartbeat {
  static constexpr std::int16_t kFlexibleFrom = 0;
  // The special values of `epoch`. After kLeaveTemporarily, a static member keeps its partitions
  // until its session expires.
  static constexpr std::int32_t kJoin = 0, kLeave = -1, kLeaveTemporarily = -2;

  struct Topic {
    Uuid id;
    std::vector<std::int32_t> partitions{};
    void fields(auto& f) { f(id), f(partitions); }
  };
  std::string group;
  // The client chooses its member id (KIP-1082).
  std::string member;
  std::int32_t epoch = kJoin;
  std::optional<std::string> instance{}, rack{};
  // The time that the member may take to give up partitions.
  std::int32_t rebalance_ms = -1;
  // The subscription: topic names, and an RE2 pattern. An empty pattern removes the previous one.
  std::optional<std::vector<std::string>> topics{};
  std::optional<std::string> pattern{};
  std::optional<std::string> assignor{};
  // The partitions that the member consumes.
  std::optional<std::vector<Topic>> owned{};
  void fields(auto& f) {
    f(group), f(member), f(epoch), f(instance), f(rack), f(rebalance_ms), f(topics);
    f.since(1, pattern), f(assignor), f(owned);
  }

  struct Response {
    static constexpr std::int16_t kFlexibleFrom = 0;
    struct Assignment {
      std::vector<Topic> topics;
      void fields(auto& f) { f(topics); }
    };
    std::int32_t throttle_ms = 0;
    Code error = Code::kNone;
    std::optional<std::string> message{}, member{};
    std::int32_t epoch = 0;
    // The time until the next heartbeat.
    std::int32_t interval_ms = 0;
    // All partitions that the member may consume. It must give up the others, and report that in
    // `owned`. Null means no change.
    std::optional<Assignment> assignment{};
    void fields(auto& f) {
      f(throttle_ms), f(error), f(message), f(member), f(epoch), f(interval_ms), f(assignment);
    }
  };
};

struct ConsumerGroupDescribe {
  static constexpr std::int16_t kFlexibleFrom = 0;
  std::vector<std::string> groups;
  bool wants_operations = false;
  void fields(auto& f) { f(groups), f(wants_operations); }

  struct Response {
    static constexpr std::int16_t kFlexibleFrom = 0;
    struct Topic {
      Uuid id;
      std::string name;
      std::vector<std::int32_t> partitions{};
      void fields(auto& f) { f(id), f(name), f(partitions); }
    };
    struct Assignment {
      std::vector<Topic> topics{};
      void fields(auto& f) { f(topics); }
    };
    struct Member {
      std::string member;
      std::optional<std::string> instance{}, rack{};
      std::int32_t epoch = 0;
      std::string client, host;
      std::vector<std::string> topics{};
      std::optional<std::string> pattern{};
      // The partitions that the member has, and those that it will have after the rebalance.
      Assignment assignment{}, target{};
      // The member's protocol: classic (0) or consumer (1).
      std::int8_t type = 1;
      void fields(auto& f) {
        f(member), f(instance), f(rack), f(epoch), f(client), f(host), f(topics), f(pattern);
        f(assignment), f(target), f.since(1, type);
      }
    };
    struct Group {
      Code error = Code::kNone;
      std::optional<std::string> message{};
      std::string name, state{};
      std::int32_t epoch = 0, assignment_epoch = 0;
      std::string assignor{};
      std::vector<Member> members{};
      std::int32_t operations = kNoOperations;
      void fields(auto& f) {
        f(error), f(message), f(name), f(state), f(epoch), f(assignment_epoch), f(assignor);
        f(members), f(operations);
      }
    };
    std::int32_t throttle_ms = 0;
    std::vector<Group> groups;
    void fields(auto& f) { f(throttle_ms), f(groups); }
  };
};

struct OffsetCommit {
  static constexpr std::int16_t kFlexibleFrom = 8;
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
  // In the consumer protocol, the member's epoch.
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
    static constexpr std::int16_t kFlexibleFrom = OffsetCommit::kFlexibleFrom;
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

// Up to version 7 it concerns one consumer group. Later versions have `groups` instead (KIP-709).
struct OffsetFetch {
  static constexpr std::int16_t kFlexibleFrom = 6;
  // Null requests all partitions that have a committed offset.
  using Topics = std::optional<std::vector<TopicOf<std::int32_t>>>;
  struct Group {
    std::string name;
    std::optional<std::string> member{};
    std::int32_t epoch = -1;
    Topics topics{};
    void fields(auto& f) { f(name), f.since(9, member), f.since(9, epoch), f(topics); }
  };
  std::string group{};
  Topics topics{};
  std::vector<Group> groups{};
  // Has no effect without transactions.
  bool require_stable = false;
  void fields(auto& f) {
    f.between(0, 7, group), f.between(0, 7, topics), f.since(8, groups), f.since(7, require_stable);
  }

  struct Response {
    static constexpr std::int16_t kFlexibleFrom = OffsetFetch::kFlexibleFrom;
    struct Partition {
      std::int32_t partition = 0;
      // The offset is -1 if none was committed.
      std::int64_t offset = -1;
      std::int32_t leader_epoch = -1;
      std::string text{};
      Code error = Code::kNone;
      void fields(auto& f) { f(partition), f(offset), f.since(5, leader_epoch), f(text), f(error); }
    };
    struct Group {
      std::string name;
      std::vector<TopicOf<Partition>> topics{};
      Code error = Code::kNone;
      void fields(auto& f) { f(name), f(topics), f(error); }
    };
    std::int32_t throttle_ms = 0;
    std::vector<TopicOf<Partition>> topics;
    Code error = Code::kNone;
    std::vector<Group> groups{};
    void fields(auto& f) {
      f.since(3, throttle_ms), f.between(0, 7, topics), f.between(2, 7, error), f.since(8, groups);
    }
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
  static constexpr std::int16_t kFlexibleFrom = 5;
  std::vector<std::string> groups;
  bool wants_operations = false;
  void fields(auto& f) { f(groups), f.since(3, wants_operations); }

  struct Response {
    static constexpr std::int16_t kFlexibleFrom = DescribeGroups::kFlexibleFrom;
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
  static constexpr std::int16_t kFlexibleFrom = 2;
  std::vector<std::string> groups;
  void fields(auto& f) { f(groups); }

  struct Response {
    static constexpr std::int16_t kFlexibleFrom = DeleteGroups::kFlexibleFrom;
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
