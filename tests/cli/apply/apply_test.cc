// The parts of `logctl apply` that need no cluster. tests/e2e/streams/apply_test.py runs the
// command.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <chrono>
#include <string>

#include "cli/apply/data_loss.h"
#include "cli/apply/definitions.h"
#include "cli/apply/diff.h"
#include "cli/apply/plan.h"
#include "net/client/client.h"

namespace lignum::cli::apply_test {

namespace {

using ::testing::HasSubstr;

boost::json::object yaml_members(const std::string& members) {
  return parse_definitions("f", "alerts: [{name: a, " + members + "}]").value().at(0).members;
}

std::string yaml_error(const std::string& text) {
  const auto parsed = parse_definitions("f", text);
  return parsed ? "" : parsed.error().message();
}

TEST(Definitions, OnlyUnquotedSettingsHaveTypes) {
  EXPECT_EQ(boost::json::serialize(yaml_members(
                "query: 500, above: 5, by: '5', absent: true, streams: [24], labels: {v: 1.10}")),
            R"({"query":"500","above":5,"by":"5","absent":true,"streams":["24"],)"
            R"("labels":{"v":"1.10"}})");
}

TEST(Definitions, OwnMembersOverrideMergedOnes) {
  const auto parsed = parse_definitions(
      "f", "x-a: &a {above: 1, samples: 3}\nalerts: [{<<: *a, name: n, above: 2}]");
  EXPECT_EQ(parsed.value().at(0).members, yaml_members("above: 2, samples: 3"));
}

TEST(Definitions, MistakesAreReportedWithTheirLine) {
  EXPECT_THAT(yaml_error("streams:\nalert: []"), HasSubstr("f:2: unknown list 'alert'"));
  EXPECT_THAT(yaml_error("groups: []\nalerts: []"), HasSubstr("f:1: unknown list 'groups'"));
  EXPECT_THAT(yaml_error("alerts:\n  name: a"), HasSubstr("f:1: alerts must be a list"));
  EXPECT_THAT(yaml_error("alerts:\n- above: 1"), HasSubstr("f:2: each object in alerts needs"));
  EXPECT_THAT(yaml_error("alerts:\n- name: a\n  name: b"), HasSubstr("f:3: 'name' is given twice"));
  EXPECT_THAT(yaml_error("alerts:\n- name: a\n  query: !x y"), HasSubstr("f:3: put a value"));
  EXPECT_THAT(yaml_error("alerts:\n- name: *"), HasSubstr("f:2: invalid YAML"));
  EXPECT_THAT(yaml_error("alerts:\n- &a {name: a, b: *a}"), HasSubstr("too deeply nested"));
  EXPECT_THAT(yaml_error("{alerts: []},"), HasSubstr("stray ','"));
}

TEST(Definitions, PrintedTextIsReadBackUnchanged) {
  for (const char* text : {"",     "a",    "null",         "NULL",  "~",      "True",
                           "1e3",  "007",  "a:",           "a:b",   "a: b",   "a #b",
                           "*",    "it's", "\"\\S\"",      " a ",   "a\nb\n", "a\tb",
                           "\x1b", "-",    "{{ $value }}", "größe", "a,b",    "<<"}) {
    const std::string printed = yaml_text(text);
    EXPECT_EQ(text_member(yaml_members("by: " + printed), "by"), text) << printed;
  }
}

TEST(ApplyDiff, OrderAndDefaultsAreNoDifference) {
  const auto differ = [](const std::string& before, const std::string& after) {
    return changes_object({.name = "a",
                           .before = canonical_members(yaml_members(before)),
                           .after = canonical_members(yaml_members(after))});
  };
  EXPECT_FALSE(differ("notify: [a, b], for: 0s, paused: true", "labels: {}, notify: [b, a, b]"));
  EXPECT_TRUE(differ("columns: [a, b]", "columns: [b, a]"));
  EXPECT_TRUE(differ("allow: []", ""));
  EXPECT_TRUE(differ("max_shards: 0", ""));
}

TEST(DataLoss, EveryStricterStreamSettingIsMarked) {
  const auto expect_stricter = [](const std::string& loose, const std::string& strict) {
    EXPECT_NE(stream_data_loss(yaml_members(loose), yaml_members(strict)), "") << strict;
    EXPECT_EQ(stream_data_loss(yaml_members(strict), yaml_members(loose)), "") << strict;
    EXPECT_EQ(stream_data_loss({}, yaml_members(strict)), "") << strict;
  };
  // The caller judges a lower retention.
  const auto week = yaml_members("retention: 7d");
  EXPECT_EQ(stream_data_loss(week, yaml_members("retention: 12min")), "");
  EXPECT_EQ(stream_data_loss(
                week, week,
                PendingChange{
                    .retention = std::chrono::minutes(12), .records = 1999, .all_records = 2000}),
            "deletes the records older than 12 minutes (about 1,999 of 2,000)");
  expect_stricter("evict: never", "evict: after:6h");
  expect_stricter("evict: after:6h", "evict: after:0s");
  expect_stricter("retention: forever", "compact: true");
  for (const std::string name :
       {"min.compaction.lag.ms", "max.compaction.lag.ms", "delete.retention.ms"}) {
    const std::string start = "compact: true, config: {" + name;
    expect_stricter(start + ": 10}", start + ": 9}");
    expect_stricter("compact: true", start + ": 9}");
  }
}

TEST(DataLoss, ExistingPolicyIsMarkedUnlessItKeepsMore) {
  const auto month = yaml_members("retention: 30d");
  EXPECT_EQ(policy_data_loss({}, month), "");
  EXPECT_EQ(policy_data_loss(month, yaml_members("retention: 31d, shard_count: 2")), "");
  EXPECT_NE(policy_data_loss(month, yaml_members("retention: 3d")), "");
  EXPECT_NE(policy_data_loss(month, yaml_members("retention: 30d, evict: after:1h")), "");
  EXPECT_NE(policy_data_loss(month, {}), "");
}

TEST(DataLoss, IngestRuleIsMarkedIfMoreCanBeDropped) {
  const std::string drop = "streams: ['a*'], query: x, drop: true";
  const ObjectsByName stored = {{"5", yaml_members(drop)}};
  const auto marked = [&](const char* name, const std::string& before, const std::string& after) {
    return !ingest_rule_data_loss(name, yaml_members(before), yaml_members(after), stored).empty();
  };
  EXPECT_TRUE(marked("6", "", drop));
  EXPECT_TRUE(marked("6", "streams: ['a*'], query: x", drop));
  EXPECT_TRUE(marked("5", drop, "streams: ['a*'], query: y, drop: true"));
  EXPECT_TRUE(marked("5", drop, "streams: ['*'], query: x, drop: true"));
  EXPECT_FALSE(marked("5", drop, "streams: [a, 'ab*'], query: x, drop: true"));
  EXPECT_FALSE(marked("1", drop, ""));
  EXPECT_TRUE(marked("1", "", "streams: [ab]"));
  EXPECT_TRUE(marked("1", "streams: ['*']", ""));
  EXPECT_FALSE(marked("1", "", "streams: [b]"));
  EXPECT_FALSE(marked("6", "", "streams: [ab]"));
}

}  // namespace

}  // namespace lignum::cli::apply_test
