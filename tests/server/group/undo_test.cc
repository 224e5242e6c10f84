// Deletions that wait and can be undone, and disk limits that must be confirmed.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>

#include "net/proto/client.pb.h"
#include "net/proto/commands.pb.h"
#include "net/proto/documents.pb.h"
#include "net/proto/moves.pb.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/group/meta/meta_group.h"
#include "server/service/call.h"
#include "server/service/load_measurement.h"
#include "server/state/meta/meta_state.h"
#include "storage/text/cluster_settings.h"
#include "tests/server/batches.h"
#include "tests/server/group/eviction_fixture.h"
#include "tests/server/move_fixture.h"
#include "tests/server/sim_node.h"

namespace lignum::server::testing::undo_test {
namespace {

using ::testing::HasSubstr;

class UndoTest : public EvictionTest {
 protected:
  void set_setting(std::string_view name, const std::string& value) {
    wire::Request request;
    request.mutable_documents()->set_action(wire::DocumentsRequest::REPLACE);
    request.mutable_documents()->set_kind(wire::DocumentsRequest::SETTING);
    request.mutable_documents()->set_id(std::string(name));
    request.mutable_documents()->set_json(R"({"value":")" + value + R"("})");
    ASSERT_EQ(code_of(ask_meta(request)), Errc{});
  }
  wire::DeleteStreamReply remove(const std::string& name, bool now = false) {
    wire::Request request;
    request.mutable_delete_stream()->set_name(name);
    request.mutable_delete_stream()->set_now(now);
    return ask_meta(request).response.delete_stream();
  }
  ServiceReply undo(const std::string& name, bool replace = false) {
    wire::Request request;
    request.mutable_undo_stream()->set_name(name);
    request.mutable_undo_stream()->set_replace(replace);
    return ask_meta(request);
  }
  wire::StreamInfo lower(const std::string& name, Duration age, std::int64_t bytes = 0) {
    wire::Request request = change_request(name);
    if (age != Duration()) request.mutable_change_stream()->set_retention_ms(to_millis(age));
    if (bytes != 0) request.mutable_change_stream()->set_retention_bytes(bytes);
    return ask_meta(request).response.change_stream().stream();
  }
  ServiceReply offsets(std::uint64_t id, bool include_deleted) {
    wire::Request request;
    request.set_include_deleted(include_deleted);
    request.mutable_offsets()->set_stream(id);
    return clients->call(leader(), request);
  }
  // True if the leader's group still has shard 0 of the stream.
  bool is_stored(std::uint64_t id) {
    wire::Request request;
    request.set_group(kGroup.value());
    request.mutable_offsets()->set_stream(id);
    return clients->call(leader(), request).response.has_offsets();
  }
};

TEST_F(UndoTest, DeletedStreamReturnsThroughARestartAndAFailover) {
  serve(3);
  create("app", kNever);
  append("app", 50);
  const wire::DeleteStreamReply deleted = remove("app");
  EXPECT_EQ(deleted.deleted_name(), net::deleted_name("app", StreamId(deleted.id())));
  advance(kRound);
  EXPECT_EQ(code_of(offsets(deleted.id(), false)), Errc::kNotFound);
  EXPECT_EQ(code_of(clients->call(leader(), append_request(deleted.id(), 0),
                                  make_batch(1, std::nullopt))),
            Errc::kNotFound);
  for (std::size_t node = 0; node < 3; ++node) {
    restart(node);
    advance(kRound);
  }
  advance(40 * kSecond);
  ASSERT_EQ(undo("app").response.undo_stream().stream().id(), deleted.id());
  advance(kSecond);
  append("app", 1);
  EXPECT_EQ(offsets(deleted.id(), false).response.offsets().watermark(), 51U);
  EXPECT_EQ(start("app"), 0U);
  EXPECT_EQ(code_of(undo("app")), Errc::kNotFound);
}

TEST_F(UndoTest, NameThatWasTakenIsSwappedOnlyOnRequest) {
  serve();
  create("app", kNever);
  const wire::DeleteStreamReply old = remove("app");
  create("app", kNever);
  const StreamId newer = route("app").id;
  EXPECT_EQ(code_of(undo("app")), Errc::kAlreadyExists);
  const wire::UndoStreamReply swapped = undo("app", true).response.undo_stream();
  EXPECT_EQ(route("app").id.value(), old.id());
  EXPECT_GT(route("app").returned_as, newer);
  EXPECT_EQ(swapped.replaced().name(), net::deleted_name("app", newer));
  remove("app");
  EXPECT_THAT(undo("app").response.failure().message(), HasSubstr(old.deleted_name()));
  EXPECT_EQ(code_of(undo(swapped.replaced().name())), Errc{});
  EXPECT_EQ(route("app").id, newer);
  EXPECT_FALSE(remove(old.deleted_name(), true).has_pending());
  EXPECT_FALSE(is_stored(old.id()));
}

TEST_F(UndoTest, WaitEndsByTheMonotonicClock) {
  serve();
  set_setting(kUndoWindowSetting, "30s");
  create("app", kNever);
  const std::uint64_t id = remove("app").id();
  cluster->node(0).world.now.wall += 48 * kHour;
  advance(25 * kSecond);
  EXPECT_TRUE(is_stored(id));
  // The clock may have been wrong since the start.
  restart();
  cluster->node(0).world.now.wall += 48 * kHour;
  advance(25 * kSecond);
  EXPECT_TRUE(is_stored(id));
  advance(10 * kSecond);
  EXPECT_FALSE(is_stored(id));
  EXPECT_EQ(logged("purged, because the time to undo"), 1);
  set_setting(kUndoWindowSetting, "0s");
  create("app", kNever);
  EXPECT_FALSE(remove("app").has_pending());
}

TEST_F(UndoTest, LowerLimitWaitsOnlyIfItDeletesRecords) {
  serve();
  set_setting(kUndoWindowSetting, "30s");
  create("app", kNever);
  append("app", 30);
  advance(20 * kSecond);
  append("app", 10);
  EXPECT_EQ(lower("app", kHour, 1 << 30).retention_ms(), to_millis(kHour));
  const wire::PendingDeletion pending = lower("app", 10 * kSecond).pending();
  EXPECT_EQ(pending.records(), 30U);
  EXPECT_EQ(pending.all_records(), 40U);
  advance(20 * kSecond);
  // Repeating the request, as logctl apply may, does not prolong the wait.
  EXPECT_EQ(lower("app", 10 * kSecond).pending().due_us(), pending.due_us());
  EXPECT_FALSE(lower("app", kHour).has_pending());
  EXPECT_TRUE(lower("app", {}, 1000).has_pending());
  EXPECT_FALSE(undo("app").response.undo_stream().stream().has_pending());
  advance(kMinute);
  EXPECT_EQ(start("app"), 0U);
  lower("app", 10 * kSecond);
  advance(25 * kSecond);
  EXPECT_EQ(start("app"), 0U);
  advance(15 * kSecond);
  EXPECT_EQ(start("app"), 40U);
  EXPECT_FALSE(route("app").pending);
}

TEST_F(UndoTest, LowerLimitWaitsIfTheAgesAreUnknown) {
  serve();
  create("app", kNever);
  cluster->node(0).world.now.wall += 48 * kHour;
  append("app", 10);
  cluster->node(0).world.now.wall -= 48 * kHour;
  advance(kMinute);
  EXPECT_TRUE(lower("app", 10 * kSecond).has_pending());
}

TEST_F(UndoTest, DeletedStreamsAreGivenUpFirstAndOnlyAsFarAsNeeded) {
  serve(1, 2);
  create("logs", 0, 2);
  create("gone", kNever);
  append("logs", 50, 0);
  append("logs", 50, 1);
  append("gone", 400);
  const std::uint64_t id = remove("gone").id();
  const auto gone_start = [&] {
    wire::Request request;
    request.set_include_deleted(true);
    request.mutable_offsets()->set_stream(id);
    return clients->call(0, request).response.offsets().start_offset();
  };
  set_limit(kLimit);
  advance(2 * kRound);
  EXPECT_LE(used(), kLimit);
  EXPECT_GT(gone_start(), 0U);
  EXPECT_LT(gone_start(), 350U);
  EXPECT_EQ(start("logs", 0) + start("logs", 1), 0U);
  append("logs", 400);
  advance(3 * kRound);
  // A forecast counts whole segments.
  EXPECT_GE(gone_start(), 400U - 22);
  EXPECT_GT(start("logs", 0), 0U);
  EXPECT_LE(used(), kLimit);
}

TEST_F(UndoTest, FarLowerDiskLimitEvictsNothingUntilItIsConfirmed) {
  serve(3);
  create("app", 0);
  append("app", 500);
  schema::MetaCommand command;
  command.set_accept_disk_limit(4 * kLimit);
  cluster->node(leader(kMetaGroup)).host().router().on_meta([&command](MetaGroup& meta) {
    meta.execute(payload_of(command), MonotonicTime::max(), [](const auto& /*outcome*/) {});
  });
  advance(kSecond);
  const std::size_t small = (leader() + 1) % 3;
  set_limit(kLimit, small);
  advance(2 * kRound);
  EXPECT_EQ(start("app"), 0U);
  EXPECT_THAT(limit(small).status().warning, HasSubstr("settings set limits.disk_min 4MiB"));
  // The leader also refuses a node that does not know the accepted limit yet.
  cluster->node(small).host().metadata().set_accepted_disk_limit(0);
  advance(2 * kRound);
  EXPECT_EQ(start("app"), 0U);
  set_setting(kDiskMinSetting, "4MiB");
  advance(2 * kRound);
  EXPECT_GT(start("app"), 0U);
  EXPECT_LE(used(small), kLimit);
}

TEST(DeletedStream, OutlastsAGrowthThatWasUnderWay) {
  MetaState state;
  const auto apply = [&state](Payload command) {
    Entry entry;
    entry.header.kind = EntryKind::kCommand;
    entry.payload = std::move(command);
    ASSERT_TRUE(state.apply(entry));
    ASSERT_FALSE(std::holds_alternative<Error>(state.last_outcome()));
  };
  apply(encode_init_cluster({.node = {.node = NodeId(1)}, .data_groups = {kGroup}}));
  apply(encode_create_stream("app", {.shards = 1}));
  const StreamId id = state.table()->find("app")->id;
  apply(encode_change_stream("app", {.shards = 2}));
  apply(encode_delete_stream("app", id, net::PendingDeletion{.wait_ms = 1}));
  ASSERT_TRUE(state.note_growth(id, {.groups = {kGroup, kGroup}}));
  EXPECT_TRUE(state.pending_streams().contains(id));
  MetaState loaded;
  state.for_each([&loaded](std::string_view key, std::string_view value) {
    EXPECT_TRUE(loaded.restore(key, value));
  });
  EXPECT_TRUE(loaded.pending_streams().contains(id));
  apply(encode_undo_stream("app"));
  EXPECT_EQ(state.table()->find("app")->shards.size(), 2U);
}

TEST(AcceptedDiskLimit, FallsOnlyWithAMajorityAndIfAllLogsFit) {
  ClusterLoad load;
  const auto add_node = [&load](std::uint64_t limit, std::uint64_t used) {
    wire::NodeLoad& node = load.nodes.emplace_back();
    node.set_disk_limit_bytes(limit);
    node.add_replicas()->set_disk_bytes(used);
  };
  add_node(1000, 500);
  EXPECT_EQ(load.disk_limit_to_accept(0), 1000U);
  EXPECT_FALSE(load.disk_limit_to_accept(1000));
  add_node(600, 0);
  EXPECT_EQ(load.disk_limit_to_accept(300), 600U);
  EXPECT_FALSE(load.disk_limit_to_accept(1000));
  add_node(100, 0);
  EXPECT_EQ(load.disk_limit_to_accept(1000), 600U);
  EXPECT_EQ(load.disk_limit_to_accept(0), 600U);
  add_node(100, 0);
  add_node(100, 0);
  EXPECT_FALSE(load.disk_limit_to_accept(600));
  load.missing.emplace_back("node 4");
  EXPECT_FALSE(load.disk_limit_to_accept(0));
}

}  // namespace
}  // namespace lignum::server::testing::undo_test
