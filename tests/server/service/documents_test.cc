// Policies, saved searches, ingest rules and markers: requests are decided against a real metadata
// state machine, which then applies their commands.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>
#include <expected>
#include <map>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/proto/commands.pb.h"
#include "net/proto/documents.pb.h"
#include "net/routing/stream_route.h"
#include "net/wire/client_credentials.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/service/document_requests.h"
#include "server/state/meta/document_table.h"
#include "server/state/meta/meta_state.h"
#include "server/state/meta/user_table.h"
#include "tests/server/entries.h"

namespace lignum::server::documents_test {
namespace {

class DocumentsTest : public ::testing::Test {
 protected:
  using Ask = wire::DocumentsRequest;
  static constexpr std::string_view kOnShop = R"({"streams":["shop-*"],"query":"hunter2"})";
  static constexpr std::string_view kInSet = R"({"set":"git"})";

  DocumentsTest() {
    EXPECT_TRUE(
        apply(encode_init_cluster({.cluster = {},
                                   .node = {.node = NodeId(1), .incarnation = NodeIncarnation(2)},
                                   .data_groups = {GroupId(1)}})));
    add_user("ada", Permission::kAdmin, "");
    add_user("owner", Permission::kManage, "shop-*");
    add_user("reader", Permission::kRead, "shop*");
    add_user("partial", Permission::kRead, "shop-web");
    add_user("writer", Permission::kWrite, "shop-web");
    add_user("outsider", Permission::kManage, "bank");
  }

  // After every test, checkpoints and snapshots must reproduce the state.
  void TearDown() override {
    EXPECT_EQ(checkpoint, testing::pairs_of(state));
    MetaState restored;
    for (const auto& [key, value] : checkpoint) ASSERT_TRUE(restored.restore(key, value));
    EXPECT_EQ(testing::pairs_of(restored), checkpoint);
  }

  Result<void> apply(Payload command) {
    TRY(state.apply(testing::command_entry(testing::at(++last), std::move(command))));
    testing::save_changes(state, checkpoint);
    const auto* const error = std::get_if<Error>(&state.last_outcome());
    return error == nullptr ? Result<void>() : std::unexpected(*error);
  }
  void add_user(const std::string& name, Permission permission, const std::string& names) {
    const User user{
        .name = name, .rules = {{.permission = permission, .names = names}}, .keys = {}};
    EXPECT_TRUE(apply(encode_add_user(user, net::hash_key(name))));
  }
  [[nodiscard]] Result<DocumentDecision> decide(const std::string& user, Ask::Action action,
                                                Ask::Kind kind, const std::string& id,
                                                std::string_view json = "") const {
    Ask request;
    request.set_action(action);
    request.set_kind(kind);
    request.set_id(id);
    (action == Ask::LIST ? *request.mutable_stream() : *request.mutable_json()) = json;
    Caller caller = Caller::node();
    caller.acts_for = user;
    return decide_document_request(
        {.request = request,
         .caller = caller,
         .access = {},
         .users = *state.users().table(),
         .rules = *state.rules().table(),
         .documents = *state.documents().table(),
         .now = {},
         .check_query = [](const auto& /*document*/) { return Result<void>(); }});
  }
  Result<void> commit(const Result<DocumentDecision>& decision) {
    if (!decision) return std::unexpected(decision.error());
    EXPECT_FALSE(decision->audit_detail.contains("hunter2"));
    schema::MetaCommand command;
    *command.mutable_documents() = decision->command.value_or(schema::DocumentCommand());
    return apply(payload_of(command));
  }
  Result<void> put(Ask::Kind kind, const std::string& id, std::string_view json,
                   const std::string& user = "ada") {
    return commit(decide(user, Ask::REPLACE, kind, id, json));
  }
  // Returns the users who see the document, with a '+' after those who may change it. All actions
  // must agree about that.
  [[nodiscard]] std::string audience(Ask::Kind kind, const std::string& id) const {
    std::string json = decide("ada", Ask::GET, kind, id).value().json;
    // With null, each user would store a search of their own.
    constexpr std::string_view kNoOwner = R"("owner":null)";
    if (json.contains(kNoOwner))
      json.replace(json.find(kNoOwner), kNoOwner.size(), R"("owner":"")");
    std::string users;
    for (const auto& [name, user] : *state.users().table()) {
      const auto got = decide(name, Ask::GET, kind, id);
      const bool edits = got && got->json.contains(R"("editable":true)");
      const Errc refusal = got ? Errc::kPermissionDenied : Errc::kNotFound;
      EXPECT_EQ(decide(name, Ask::LIST, kind, "").value().json.contains('"' + id + '"'),
                got.has_value());
      EXPECT_EQ(decide(name, Ask::REPLACE, kind, id, json).has_value(), edits);
      EXPECT_EQ(code_in(decide(name, Ask::REMOVE, kind, id)), edits ? Errc{} : refusal);
      EXPECT_EQ(code_in(decide(name, Ask::CREATE, kind, id, json)),
                edits ? Errc::kAlreadyExists : Errc::kPermissionDenied);
      if (got) users += name + (edits ? "+ " : " ");
    }
    return users;
  }
  static Errc code_in(const auto& result) { return result ? Errc{} : result.error().code(); }

  MetaState state;
  testing::Pairs checkpoint;
  std::uint64_t last = 0;
};

TEST_F(DocumentsTest, SearchIsVisibleToReadersOfAllItsStreamsAndToViewers) {
  ASSERT_TRUE(put(Ask::SEARCH, "slow", kOnShop, "owner"));
  EXPECT_EQ(audience(Ask::SEARCH, "owner/slow"), "ada+ owner+ reader ");
  ASSERT_TRUE(put(Ask::SEARCH, "owner/mine",
                  R"({"streams":["shop-*"],"private":true,"viewers":["outsider"]})"));
  EXPECT_EQ(audience(Ask::SEARCH, "owner/mine"), "ada+ outsider owner+ ");
  ASSERT_TRUE(put(Ask::SEARCH, "old", R"({"streams":["shop-web","bank"],"owner":""})"));
  EXPECT_EQ(audience(Ask::SEARCH, "old"), "ada+ ");
  ASSERT_TRUE(apply(encode_set_user({.name = "reader", .rules = {}, .keys = {}})));
  EXPECT_EQ(audience(Ask::SEARCH, "owner/slow"), "ada+ owner+ ");
}

TEST_F(DocumentsTest, OtherKindsFollowThePermissionsOnTheirStreams) {
  ASSERT_TRUE(put(Ask::POLICY, "shop-*", R"({"retention":"1d"})"));
  EXPECT_EQ(audience(Ask::POLICY, "shop-*"), "ada+ owner+ partial reader writer ");
  ASSERT_TRUE(put(Ask::POLICY, "shop*", R"({"retention":null})"));
  EXPECT_EQ(audience(Ask::POLICY, "shop*"), "ada+ owner partial reader writer ");
  ASSERT_TRUE(put(Ask::MARKER, "policies/shop-*", kInSet));
  EXPECT_EQ(audience(Ask::MARKER, "policies/shop-*"), "ada+ owner+ ");
  ASSERT_TRUE(put(Ask::MARKER, "users/owner", kInSet));
  EXPECT_EQ(audience(Ask::MARKER, "users/owner"), "ada+ ");
  ASSERT_TRUE(put(Ask::INGEST_RULE, "mask", kOnShop));
  EXPECT_EQ(audience(Ask::INGEST_RULE, "mask"), "ada+ writer ");
  EXPECT_TRUE(decide("writer", Ask::LIST, Ask::INGEST_RULE, "", "shop-web")->json.contains("mask"));
  EXPECT_FALSE(decide("ada", Ask::LIST, Ask::INGEST_RULE, "", "bank")->json.contains("mask"));
  EXPECT_FALSE(decide("reader", Ask::LIST, Ask::INGEST_RULE, "", "shop-web"));
}

TEST_F(DocumentsTest, EachSettingComesFromTheRequestOrTheLongestPolicyThatHasIt) {
  ASSERT_TRUE(put(Ask::POLICY, "*", R"({"retention":"1s","shard_count":2,"evict":"after:3s"})"));
  ASSERT_TRUE(put(Ask::POLICY, "shop*", R"({"retention":"forever","shard_count":3})"));
  ASSERT_TRUE(put(Ask::POLICY, "shop", R"({"shard_count":5})"));
  const Documents& policies = *state.documents().table()->policies;
  using Settings = net::StreamSettings;
  EXPECT_EQ(with_policies({}, policies, "shop"),
            (Settings{.shards = 5, .retention_ms = -1, .evict_after_ms = 3000}));
  EXPECT_EQ(with_policies({.evict_after_ms = -1}, policies, "sho"),
            (Settings{.shards = 2, .retention_ms = 1000, .evict_after_ms = -1}));
  EXPECT_EQ(with_policies({}, policies, "__audit"), Settings());
  const net::ConfigChanges compact = {{"cleanup.policy", "compact"}};
  EXPECT_EQ(with_policies({.config = compact}, policies, "table"),
            (Settings{.shards = 2, .config = compact}));
}

TEST_F(DocumentsTest, InvalidDocumentsAreRefused) {
  for (const char* json :
       {"{}", "[]", R"({"retention":"0s"})", R"({"shard_count":9999})", R"({"compact":true})",
        R"({"retension":"1d"})", R"({"retention":"1d","retention_ms":5})"}) {
    EXPECT_EQ(code_in(put(Ask::POLICY, "a", json)), Errc::kInvalidArgument) << json;
  }
  for (const char* pattern : {"", "*a", "a**", "a?", "a/b", "__audit"})
    EXPECT_FALSE(put(Ask::POLICY, pattern, R"({"shard_count":1})")) << pattern;
  for (const char* member :
       {R"("since":"never")", R"("drop":true)", R"("viewers":["nobody"])", R"("owner":"nobody")",
        R"("name":"b")", R"("columns":"a")", R"("private":1)"}) {
    EXPECT_EQ(code_in(put(Ask::SEARCH, "a", fmt::format(R"({{"streams":["*"],{}}})", member))),
              Errc::kInvalidArgument)
        << member;
  }
  EXPECT_FALSE(put(Ask::MARKER, "markers/users/ada", kInSet));
}

TEST_F(DocumentsTest, RestoreKeepsNoSearchOfAUserThatItOmits) {
  ASSERT_TRUE(put(Ask::SEARCH, "owner/slow", kOnShop));
  ASSERT_TRUE(put(Ask::SEARCH, "reader/slow", kOnShop));
  MetaState restored;
  for (const auto& [key, value] : checkpoint) {
    ASSERT_TRUE(key == "uowner" || restored.restore(key, value));
  }
  restored.rebuild_for_restore(
      {}, {.replica = {.node = NodeId(1), .incarnation = NodeIncarnation(3)}, .address = {}});
  EXPECT_FALSE(restored.documents().contains(schema::Document::SEARCH, "owner/slow"));
  EXPECT_TRUE(restored.documents().contains(schema::Document::SEARCH, "reader/slow"));
}

TEST_F(DocumentsTest, RestoreKeepsNoMarkerOfAStreamThatTheBackupOmits) {
  for (const std::string name : {"kept", "omitted"}) {
    ASSERT_TRUE(apply(encode_create_stream(name, {})));
    ASSERT_TRUE(put(Ask::MARKER, "streams/" + name, kInSet));
  }
  MetaState restored;
  for (const auto& [key, value] : checkpoint) {
    const bool omitted = key.starts_with('t') && value.contains("omitted");
    ASSERT_TRUE(omitted || restored.restore(key, value));
  }
  restored.rebuild_for_restore(
      {}, {.replica = {.node = NodeId(1), .incarnation = NodeIncarnation(3)}, .address = {}});
  EXPECT_FALSE(restored.documents().contains(schema::Document::MARKER, "streams/omitted"));
  EXPECT_TRUE(restored.documents().contains(schema::Document::MARKER, "streams/kept"));
}

TEST_F(DocumentsTest, MarkersAndSearchesEndWithTheirObjectOrOwner) {
  ASSERT_TRUE(apply(encode_create_stream("app", {})));
  ASSERT_TRUE(put(Ask::SEARCH, "owner/slow", kOnShop));
  ASSERT_TRUE(put(Ask::INGEST_RULE, "mask", kOnShop));
  schema::MetaCommand rules;
  rules.mutable_rules()->mutable_add_receiver()->set_name("hook");
  ASSERT_TRUE(apply(payload_of(rules)));
  rules.mutable_rules()->mutable_put_rule()->set_name("errors");
  ASSERT_TRUE(apply(payload_of(rules)));
  std::vector<Result<DocumentDecision>> marks;
  for (const char* id : {"streams/app", "searches/owner/slow", "users/owner", "ingest_rules/mask",
                         "receivers/hook", "alerts/errors"}) {
    EXPECT_TRUE(commit(marks.emplace_back(decide("ada", Ask::REPLACE, Ask::MARKER, id, kInSet))));
  }
  ASSERT_TRUE(apply(encode_delete_stream("app")));
  ASSERT_TRUE(apply(encode_remove_user("owner")));
  ASSERT_TRUE(commit(decide("ada", Ask::REMOVE, Ask::INGEST_RULE, "mask")));
  rules.mutable_rules()->set_remove_receiver("hook");
  ASSERT_TRUE(apply(payload_of(rules)));
  rules.mutable_rules()->set_remove_rule("errors");
  rules.mutable_rules()->set_expected_changed_us(
      state.rules().table()->rules.at("errors")->changed_us());
  ASSERT_TRUE(apply(payload_of(rules)));
  // These were validated before the removals.
  for (const auto& mark : marks) EXPECT_EQ(code_in(commit(mark)), Errc::kNotFound);
  EXPECT_TRUE(state.documents().table()->markers->empty());
  EXPECT_TRUE(state.documents().table()->searches->empty());
}

TEST_F(DocumentsTest, SecondOfTwoConcurrentChangesFails) {
  const auto rules = state.documents().table()->ingest_rules;
  const auto create = decide("ada", Ask::CREATE, Ask::SEARCH, "slow", kOnShop);
  ASSERT_TRUE(commit(create));
  EXPECT_EQ(code_in(commit(create)), Errc::kOffsetMismatch);
  EXPECT_EQ(state.documents().table()->ingest_rules, rules);
}

TEST_F(DocumentsTest, UserCannotTakeAllPlacesAndLongListsHavePages) {
  const std::string large = fmt::format(R"({{"streams":["*"],"query":"{:a<4000}"}})", "");
  int searches = 0;
  while (put(Ask::SEARCH, std::to_string(searches), large, "owner")) ++searches;
  EXPECT_EQ(searches, 100);
  EXPECT_TRUE(decide("ada", Ask::LIST, Ask::SEARCH, "")->json.ends_with(R"(],"more":true})"));
  EXPECT_TRUE(decide("ada", Ask::LIST, Ask::SEARCH, "owner/6")->json.ends_with("}]}"));
  int policies = 0;
  const auto add_policy = [&](const std::string& user) {
    return put(Ask::POLICY, fmt::format("shop-{}", policies), R"({"shard_count":1})", user);
  };
  while (add_policy("owner")) ++policies;
  EXPECT_EQ(policies, 500);
  while (add_policy("ada")) ++policies;
  EXPECT_EQ(policies, 1000);
}

TEST_F(DocumentsTest, IngestRuleIsRefusedExactlyIfAStreamWouldHaveNine) {
  const std::vector<std::string> patterns = {"*", "a", "a*", "a-", "a-*", "ab", "ab*", "b", "b*"};
  Random random(1, "patterns");
  std::map<std::string, std::pair<std::string, std::string>> model;
  for (int round = 0; round < 500; ++round) {
    auto next = model;
    const std::string name = std::to_string(random.below(20));
    const auto [first, second] =
        next[name] = {patterns[random.below(9)], patterns[random.below(9)]};
    const bool fits = std::ranges::all_of(patterns, [&](std::string stream) {
      std::ranges::replace(stream, '*', 'z');
      return std::ranges::count_if(next, [&](const auto& rule) {
               return pattern_covers(rule.second.first, stream) ||
                      pattern_covers(rule.second.second, stream);
             }) <= 8;
    });
    const std::string json = fmt::format(R"({{"streams":["{}","{}"]}})", first, second);
    ASSERT_EQ(put(Ask::INGEST_RULE, name, json).has_value(), fits) << round;
    if (fits) model = next;
  }
}

}  // namespace
}  // namespace lignum::server::documents_test
