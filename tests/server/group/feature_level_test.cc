// Tests of finalization, and of how nodes follow the cluster's feature level. Each test upgrades
// from the level of one release to the next; the last of these levels exists only in tests.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>

#include "jepsen/sim/env/sim_disk.h"
#include "net/proto/client.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/group/meta/meta_group.h"
#include "server/group/router.h"
#include "server/service/call.h"
#include "storage/format/feature_level.h"
#include "storage/node/identity_file.h"
#include "tests/server/sim_cluster.h"
#include "tests/server/sim_node.h"

namespace lignum::server::feature_level_test {
namespace {

using ::testing::HasSubstr;

class FeatureLevelTest : public ::testing::TestWithParam<std::uint32_t> {
 protected:
  void SetUp() override {
    for (std::size_t node = 0; node < cluster_.size(); ++node) {
      cluster_.cell(node).feature_level = cluster_.cell(node).max_feature_level = previous_;
    }
    ASSERT_TRUE(cluster_.start_all());
    greet();
  }

  Router& router(std::size_t node) { return cluster_.node(node).host().router(); }
  std::size_t leader() {
    EXPECT_TRUE(cluster_.wait([this] { return cluster_.leader(kMetaGroup).has_value(); }));
    cluster_.advance(kSecond);
    return cluster_.leader(kMetaGroup).value_or(0);
  }
  std::size_t follower() { return (leader() + 1) % cluster_.size(); }

  // Lets the metadata leader record the versions of the running nodes.
  void greet() {
    const std::size_t to = leader();
    ++start_;
    for (std::size_t from = 0; from < cluster_.size(); ++from) {
      if (!cluster_.up(from)) continue;
      router(to).on_meta([&, from](MetaGroup& meta) {
        meta.note_node({.replica = cluster_.cell(from).self,
                        .address = "sim:" + std::to_string(from + 1),
                        .start = start_,
                        .max_feature_level = cluster_.cell(from).max_feature_level});
      });
    }
    cluster_.advance(kSecond);
  }
  bool restart(std::size_t node, FeatureLevel supported) {
    if (cluster_.up(node)) cluster_.kill(node);
    cluster_.cell(node).max_feature_level = supported;
    return cluster_.start(node);
  }
  void upgrade_all() {
    for (std::size_t node = 0; node < cluster_.size(); ++node) {
      ASSERT_TRUE(restart(node, next_));
    }
    greet();
  }

  std::optional<ServiceReply> finalize() {
    wire::Request request;
    request.mutable_finalize()->set_feature_level(next_.value());
    auto reply = cluster_.call(leader(), request);
    cluster_.advance(kSecond);
    return reply;
  }
  std::string refusal() { return finalize().value_or(ServiceReply()).response.failure().message(); }
  std::optional<ServiceReply> join(FeatureLevel supported) {
    wire::Request request;
    request.mutable_join()->set_incarnation(9);
    request.mutable_join()->set_max_feature_level(supported.value());
    return cluster_.call(leader(), request);
  }
  std::optional<ServiceReply> set_cordoned(std::uint32_t node, bool cordoned) {
    wire::Request request;
    request.mutable_cordon_node()->set_node(node);
    request.mutable_cordon_node()->set_cordoned(cordoned);
    return cluster_.call(leader(), request);
  }
  FeatureLevel stored(std::size_t node) {
    const auto read = storage::read_identity(*cluster_.cell(node).disk->root(), next_);
    return read.value().value_or(storage::IdentityRead()).identity.feature_level;
  }

  const FeatureLevel previous_{GetParam()};
  const FeatureLevel next_{previous_.value() + 1};
  testing::SimCluster cluster_{3};
  std::uint64_t start_ = 0;
};

INSTANTIATE_TEST_SUITE_P(From, FeatureLevelTest,
                         ::testing::Range(kFirstFeatureLevel.value(), kTestFeatureLevel.value()),
                         ::testing::PrintToStringParamName());

TEST_P(FeatureLevelTest, UpgradedNodesKeepTheLevelAndCanGoBack) {
  upgrade_all();
  for (std::size_t node = 0; node < cluster_.size(); ++node) {
    EXPECT_THAT(router(node).metadata().require_feature_level(next_, "tiering").error().message(),
                HasSubstr("logctl cluster finalize"));
    EXPECT_TRUE(restart(node, previous_)) << cluster_.node(node).error;
  }
}

TEST_P(FeatureLevelTest, OlderBuildRefusesTheDirectoryAfterFinalization) {
  upgrade_all();
  ASSERT_EQ(refusal(), "");
  EXPECT_EQ(refusal(), "") << "it can be repeated";
  for (std::size_t node = 0; node < cluster_.size(); ++node) {
    EXPECT_TRUE(router(node).metadata().require_feature_level(next_, "tiering"));
    EXPECT_EQ(stored(node), next_);
  }
  ASSERT_FALSE(restart(0, previous_));
  EXPECT_THAT(cluster_.node(0).error,
              HasSubstr("install Lignum " + std::string(first_version_with(next_)) + " or later"));
  ASSERT_TRUE(restart(0, next_));
  EXPECT_EQ(router(0).metadata().feature_level(), next_);
}

TEST_P(FeatureLevelTest, FinalizationIsRefusedAfterARollback) {
  upgrade_all();
  ASSERT_TRUE(restart(1, previous_));
  greet();
  EXPECT_THAT(refusal(),
              HasSubstr("node 2 does not support feature level " + std::to_string(next_.value())));
  EXPECT_EQ(stored(0), previous_);
}

TEST_P(FeatureLevelTest, FinalizationIsRefusedWhileANodeIsDown) {
  upgrade_all();
  cluster_.kill(2);
  cluster_.advance(5 * kSecond);
  EXPECT_THAT(refusal(), HasSubstr("node 3 does not respond"));
}

TEST_P(FeatureLevelTest, NodeThatWasRolledBackUnnoticedIsToldToExit) {
  upgrade_all();
  const std::size_t old = follower();
  ASSERT_TRUE(restart(old, previous_));
  ASSERT_EQ(refusal(), "");
  EXPECT_THAT(cluster_.node(old).unsupported,
              HasSubstr("the cluster has feature level " + std::to_string(next_.value())));
  EXPECT_EQ(stored(old), previous_);
  ASSERT_TRUE(restart(old, next_));
  EXPECT_TRUE(cluster_.wait([&] { return stored(old) == next_; }));
}

TEST_P(FeatureLevelTest, NodeStoresNothingUntilItsIdentityIsWritten) {
  upgrade_all();
  const std::size_t full = follower();
  jepsen::SimDisk& disk = *cluster_.cell(full).disk;
  disk.set_capacity(disk.used_bytes());
  ASSERT_EQ(refusal(), "");
  ASSERT_EQ(router(full).metadata().feature_level(), previous_);
  const Index last = cluster_.status_of(full, kMetaGroup).log_last;
  greet();
  EXPECT_GT(cluster_.status_of(leader(), kMetaGroup).log_last, last);
  EXPECT_EQ(cluster_.status_of(full, kMetaGroup).log_last, last);

  disk.set_capacity(std::uint64_t{1} << 40);
  EXPECT_TRUE(cluster_.wait([&] { return cluster_.status_of(full, kMetaGroup).log_last > last; }));
  EXPECT_EQ(stored(full), next_);
}

TEST_P(FeatureLevelTest, NodeJoinsOnlyIfItSupportsTheLevel) {
  EXPECT_EQ(testing::code_of(join(FeatureLevel(0))), Errc::kUnsupported) << "before version 1.0";
  upgrade_all();
  ASSERT_EQ(refusal(), "");
  EXPECT_EQ(testing::code_of(join(previous_)), Errc::kUnsupported);
  EXPECT_EQ(join(next_).value_or(ServiceReply()).response.join().feature_level(), next_.value());
}

// A node of version 1.0 would drop the origin, so the replicas would differ.
TEST_P(FeatureLevelTest, OriginOfAStreamIsStoredOnlyFromItsLevel) {
  const auto stores_origin = [this](const std::string& name) {
    wire::Request request = testing::create_request(name);
    request.mutable_create_stream()->set_from_kafka(true);
    const ServiceReply reply = cluster_.call(leader(), request).value_or(ServiceReply());
    EXPECT_EQ(reply.response.create_stream().stream().name(), name);
    return reply.response.create_stream().stream().from_kafka();
  };
  upgrade_all();
  EXPECT_EQ(stores_origin("before"), previous_ >= kStreamOriginLevel);
  ASSERT_EQ(refusal(), "");
  EXPECT_TRUE(stores_origin("after"));
}

TEST_P(FeatureLevelTest, CordonNeedsItsLevelAndSurvivesRestarts) {
  const auto is_cordoned = [this] {
    const auto table = router(leader()).table();
    return std::ranges::any_of(table->nodes(), [](const auto& node) { return node.cordoned; });
  };
  upgrade_all();
  if (previous_ < kCordonsLevel) {
    EXPECT_EQ(testing::code_of(set_cordoned(2, true)), Errc::kUnsupported);
  }
  ASSERT_EQ(refusal(), "");
  EXPECT_EQ(testing::code_of(set_cordoned(9, true)), Errc::kNotFound);
  EXPECT_FALSE(is_cordoned());
  set_cordoned(2, true);
  // A clean stop writes a checkpoint, and the next start sends a hello without the flag.
  for (std::size_t node = 0; node < cluster_.size(); ++node) cluster_.stop(node);
  upgrade_all();
  EXPECT_TRUE(is_cordoned());
  set_cordoned(2, false);
  EXPECT_FALSE(is_cordoned());
}

TEST_P(FeatureLevelTest, StreamsDivertPushesOnlyFromTheirLevel) {
  const auto call = [this](const wire::Request& request) {
    return cluster_.call(leader(), request).value_or(ServiceReply()).response;
  };
  const auto diverts_by_default = [&call](const std::string& name) {
    wire::Request request = testing::create_request(name);
    request.mutable_create_stream()->set_for_pushes(true);
    const wire::StreamInfo stream = call(request).create_stream().stream();
    EXPECT_EQ(stream.name(), name);
    return stream.settings().divert_pushes();
  };
  wire::Request create = testing::create_request("explicit");
  create.mutable_create_stream()->mutable_settings()->set_divert_pushes(true);
  wire::Request change = testing::change_request("before");
  change.mutable_change_stream()->mutable_settings()->set_divert_pushes(true);
  const bool is_supported = previous_ >= kDivertLevel;
  upgrade_all();
  EXPECT_EQ(diverts_by_default("before"), is_supported);
  EXPECT_EQ(call(create).has_create_stream(), is_supported);
  EXPECT_EQ(call(change).has_change_stream(), is_supported);
  ASSERT_EQ(refusal(), "");
  EXPECT_EQ(diverts_by_default("before"), is_supported);
  EXPECT_TRUE(diverts_by_default("after"));
  EXPECT_TRUE(call(change).change_stream().stream().settings().divert_pushes());
}

TEST_P(FeatureLevelTest, RequestForALaterReleaseIsRefusedInsteadOfHalfUnderstood) {
  wire::Request request = testing::create_request("app");
  request.set_min_feature_level(next_.value());
  EXPECT_EQ(testing::code_of(cluster_.call(leader(), request)), Errc::kUnsupported);
  EXPECT_EQ(router(leader()).table()->find("app"), nullptr);
}

}  // namespace
}  // namespace lignum::server::feature_level_test
