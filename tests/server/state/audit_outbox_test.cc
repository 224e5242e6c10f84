// Tests the audit outbox as a part of the metadata state machine.

#include "server/state/meta/audit_outbox.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "net/proto/commands.pb.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/membership.h"
#include "server/state/meta/meta_state.h"
#include "server/state/meta/user_table.h"
#include "tests/server/entries.h"

namespace lignum::server::audit_outbox_test {
namespace {

class AuditOutboxTest : public ::testing::Test {
 protected:
  static constexpr ReplicaId kSelf{.node = NodeId(1), .incarnation = NodeIncarnation(2)};

  AuditOutboxTest() {
    succeeds(encode_init_cluster({.node = kSelf, .data_groups = {GroupId(1)}, .others = {}}));
  }
  bool succeeds(Payload command) {
    EXPECT_TRUE(state.apply(testing::command_entry(testing::at(++last), std::move(command))));
    return !std::holds_alternative<Error>(state.last_outcome());
  }
  static schema::AuditEvent event(const std::string& action, bool never_refused = false) {
    schema::AuditEvent made;
    made.set_action(action);
    made.set_never_refused(never_refused);
    return made;
  }
  static Payload with(const schema::AuditEvent& added, const Payload& command) {
    schema::MetaCommand parsed;
    parsed.ParseFromArray(command.bytes().data(), static_cast<int>(command.size()));
    *parsed.mutable_audit() = added;
    return payload_of(parsed);
  }
  static Payload creation(const std::string& name) {
    return encode_create_stream(name, {.shards = 1});
  }
  static Payload batch(std::uint64_t id, std::size_t events, bool best_effort) {
    schema::AuditEvents made;
    made.set_id(id);
    made.set_best_effort(best_effort);
    for (std::size_t i = 0; i < events; ++i) *made.add_events() = event("trim");
    return encode_add_audit_events(made);
  }
  void copy_all() { succeeds(encode_audit_copied({.event = state.audit().last_event()})); }
  void recover() {
    raft::Membership membership;
    membership.voters = {kSelf};
    membership.recovery = ++recoveries;
    Entry entry = testing::command_entry(testing::at(++last), raft::encode(membership));
    entry.header.kind = EntryKind::kMembership;
    ASSERT_TRUE(state.apply(entry));
  }
  // The action of each waiting event, and its count if it has one.
  [[nodiscard]] std::vector<std::string> actions() const {
    std::vector<std::string> found;
    for (const auto& [number, bytes] : state.audit().events()) {
      schema::AuditEvent parsed;
      parsed.ParseFromString(bytes);
      found.push_back(parsed.action() +
                      (parsed.count() == 0 ? "" : " " + std::to_string(parsed.count())));
    }
    return found;
  }

  MetaState state;
  std::uint64_t last = 0;
  std::uint64_t recoveries = 0;
};

TEST_F(AuditOutboxTest, OnlyCommandThatChangesSomethingAddsItsEvent) {
  EXPECT_TRUE(succeeds(with(event("first"), creation("app"))));
  EXPECT_TRUE(succeeds(with(event("exists"), creation("app"))));
  EXPECT_FALSE(succeeds(with(event("fails"), encode_delete_stream("other"))));
  EXPECT_TRUE(succeeds(with(event("second"), encode_delete_stream("app"))));
  EXPECT_THAT(actions(), ::testing::ElementsAre("first", "second"));
}

TEST_F(AuditOutboxTest, RepeatedBatchIsAddedOnce) {
  for (const std::uint64_t id : {7U, 8U, 7U}) EXPECT_TRUE(succeeds(batch(id, 1, false)));
  EXPECT_EQ(state.audit().last_event(), 2U);
}

TEST_F(AuditOutboxTest, FullOutboxRefusesUsersAndCountsRepairs) {
  EXPECT_TRUE(succeeds(batch(1, AuditOutbox::kEventsMax, false)));
  EXPECT_FALSE(succeeds(batch(2, 1, false)));
  EXPECT_FALSE(succeeds(with(event("by a user"), creation("refused"))));
  EXPECT_EQ(state.table()->find("refused"), nullptr);
  EXPECT_TRUE(succeeds(with(event("with the token", true), creation("repair"))));
  EXPECT_EQ(state.audit().events().size(), AuditOutbox::kEventsMax);
  copy_all();
  EXPECT_THAT(actions(), ::testing::ElementsAre("skip changes 1"));
  EXPECT_TRUE(succeeds(batch(2, 1, false)));
  EXPECT_THAT(actions(), ::testing::ElementsAre("skip changes 1", "trim"));
}

TEST_F(AuditOutboxTest, BestEffortEventsLeaveRoomForChanges) {
  EXPECT_TRUE(succeeds(batch(1, AuditOutbox::kEventsMax, true)));
  EXPECT_TRUE(succeeds(with(event("by a user"), creation("app"))));
  copy_all();
  EXPECT_THAT(actions(), ::testing::ElementsAre("drop events 5000"));
}

TEST_F(AuditOutboxTest, CheckpointsEqualTheState) {
  testing::Pairs stored;
  const auto check = [&] {
    testing::save_changes(state, stored);
    MetaState restored;
    ASSERT_TRUE(testing::restore_all(restored, stored));
    EXPECT_EQ(testing::pairs_of(restored), testing::pairs_of(state));
    std::swap(state, restored);
  };
  succeeds(batch(1, 3, false));
  check();
  succeeds(encode_audit_copied({.event = 2, .offset = 1, .hash = "hash"}));
  check();
  succeeds(batch(1, 3, false));
  EXPECT_EQ(state.audit().events().size(), 1U);
  EXPECT_EQ(state.audit().head().hash, "hash");
}

TEST_F(AuditOutboxTest, RecoveryAndRestoreSkipNumbersOnlyIfTheOutboxWasUsed) {
  recover();
  state.rebuild_for_restore({}, {.replica = kSelf, .address = {}});
  for (const auto& [key, value] : testing::pairs_of(state)) EXPECT_FALSE(key.starts_with('o'));
  succeeds(batch(1, 1, false));
  recover();
  const std::uint64_t recovered = state.audit().last_event();
  EXPECT_GT(recovered, 1'000'000'000U);
  state.rebuild_for_restore({}, {.replica = kSelf, .address = {}});
  EXPECT_GT(state.audit().last_event(), recovered + 1'000'000'000U);
  EXPECT_THAT(actions(), ::testing::ElementsAre("trim", "recover metadata", "restore backup"));
}

}  // namespace
}  // namespace lignum::server::audit_outbox_test
