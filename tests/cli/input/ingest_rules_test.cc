#include "net/ingest/ingest_rules.h"

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/ingest/item_reader.h"
#include "net/ingest/record_builder.h"
#include "net/ingest/record_parser.h"
#include "net/ingest/rule_runner.h"
#include "net/wire/memory_meter.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "storage/format/level.h"
#include "storage/query/mask.h"
#include "storage/query/match_cancellation.h"

namespace lignum::ingest::ingest_rules_test {
namespace {

using ::testing::HasSubstr;
using RuleOutcome = RuleRunner::Outcome;

constexpr const char* kPasswordRule = R"x(| mask "password=(\S+)")x";

// A query without stages drops. The rules are named 0, 1 and so on.
RuleRunner runner_for(const std::vector<std::string>& queries,
                      net::MemoryMeter& memory = net::MemoryMeter::unlimited()) {
  std::vector<IngestRule> rules;
  for (const std::string& query : queries) {
    rules.insert(rules.begin(), {.name = std::to_string(rules.size()),
                                 .streams = {"app*"},
                                 .query = query,
                                 .drop = !query.contains('|')});
  }
  RuleRunner runner(IngestRules::compile(std::move(rules)).value(), memory);
  runner.select("app");
  return runner;
}

std::string message_text(const Record& record) {
  return {reinterpret_cast<const char*>(record.value.data()), record.value.size()};
}

std::string with_fields(const Record& record) {
  std::string text = message_text(record) + ";";
  for (const Field& field : record.fields) text += fmt::format(" {}={}", field.name, field.value);
  return text;
}

std::string after_rules(const std::vector<std::string>& queries, std::string_view message,
                        std::vector<Field> fields = {}, const RuleRunner::Options& options = {}) {
  Record record{.value = to_bytes(message), .fields = std::move(fields)};
  const RuleOutcome outcome = runner_for(queries).apply(record, options).value();
  return outcome == RuleOutcome::kDropped ? "dropped" : with_fields(record);
}

// Passes one line in fragments, and then the line "next".
std::string after_fragments(const std::vector<std::string>& queries,
                            const std::vector<std::string>& fragments) {
  RuleRunner runner = runner_for(queries);
  const InputOptions options{.raw = true, .rules = &runner};
  RecordBuilder builder(options, "test");
  std::string text;
  const auto add = [&](std::string_view line, bool continues) {
    const auto taken = builder.take({.text = line, .continues = continues});
    for (const Record& part : taken->records) text += message_text(part);
  };
  for (const std::string& fragment : fragments) add(fragment, &fragment != &fragments.back());
  add("|next", false);
  return text;
}

TEST(IngestRules, RefusesWhatCouldDropRecordsOrIsExpensive) {
  for (const char* query : {"", "a", "| where a=1", "| fields a", "| limit 1", "| stats count()",
                            "| sort a", R"(| mask "a{600}")", R"x(| regexp "(?P<a>a{600})")x",
                            R"(-a:~"a{600}" | json)", R"(| set a=1 if (a:~"a{600}"))"}) {
    EXPECT_FALSE(check_ingest_rule(query, false)) << query;
  }
  for (const char* query : {"", " ", "a | json"})
    EXPECT_FALSE(check_ingest_rule(query, true)) << query;
  EXPECT_TRUE(
      check_ingest_rule(R"(-a:~"a{60}" | json | fields -a | set a=1 if (a:~"a{60}"))", false));
}

TEST(IngestRules, RunInTheOrderOfTheirNamesOnMatchingRecords) {
  const std::vector<std::string> rules = {"probe | set kind=noise", "kind=noise", kPasswordRule};
  EXPECT_EQ(after_rules(rules, "a probe"), "dropped");
  EXPECT_EQ(after_rules(rules, "password=x y", {{"password", "x"}}),
            "password=*** y; password=***");
  EXPECT_EQ(after_rules(rules, "other"), "other;");
  EXPECT_FALSE(runner_for(rules).select("ap"));
}

TEST(IngestRules, MasksTheMembersOfAnArrayField) {
  EXPECT_EQ(after_rules({kPasswordRule}, "m", {{"users", R"([{"password":"x"}])"}}),
            R"(m; users=[{"password":"***"}])");
}

TEST(IngestRules, ParserKeepsTheKeyTheLevelAndAnAbsentTime) {
  Record record{
      .key = to_bytes("password=x"), .value = to_bytes("key=a level=odd"), .level = Level::kWarn};
  ASSERT_TRUE(runner_for({std::string("| logfmt ") + kPasswordRule}).apply(record, {}));
  EXPECT_EQ(with_fields(record), "key=a level=odd; key=a level_=odd");
  EXPECT_EQ(record.key, to_bytes("password=***"));
  EXPECT_EQ(record.level, Level::kWarn);
  EXPECT_FALSE(record.time);
}

TEST(IngestRules, LineCannotClaimATenantOrAPosition) {
  EXPECT_EQ(after_rules({"| json"}, R"({"msg":"m","__tenant-id__":"b","file_position":"f:9"})"),
            "m; extracted___tenant-id__=b extracted_file_position=f:9");
  const std::vector<Field> tags = {{.name = "__ns", .value = "7"},
                                   {.name = "__tenant_id__", .value = "a"}};
  EXPECT_EQ(after_rules({"7", "| fields -_*"}, "m", tags), "m; __ns=7 __tenant_id__=a");
}

TEST(IngestRules, ReservedNameDoesNotExemptASendersFieldFromMasks) {
  EXPECT_EQ(
      after_rules({kPasswordRule}, "m", {{"__ns", "password=x"}, {"file_position", "password=x"}}),
      "m; extracted___ns=password=*** file_position=password=***");
  EXPECT_EQ(after_rules({kPasswordRule}, "m", {{"__ns", "7"}, {"__ns", "a password=x"}}),
            "m; __ns=7 extracted___ns=a password=***");
}

TEST(IngestRules, AgentKeepsWhatItsRecoveryNeeds) {
  RuleRunner runner = runner_for({R"(| mask "\d+" | rename host as node | fields -file_*, -key)"});
  const InputOptions options{.format = InputFormat::kJson,
                             .key = "k1",
                             .fields = {{.name = "host", .value = "h1"},
                                        {.name = "file", .value = "f1"},
                                        {.name = "file_position", .value = "n:1"}},
                             .rules = &runner,
                             .from_agent = true};
  const Record record =
      RecordBuilder(options, "test").take({.text = R"({"msg":"m1","file":"s1"})"})->records.at(0);
  EXPECT_EQ(with_fields(record), "m***; host=h1 file=f1 file_position=n:1 file=s*** node=h***");
  EXPECT_EQ(record.key, to_bytes("k1"));
}

TEST(IngestRules, FailedRuleKeepsTheRecordButNoSecret) {
  std::string line = "password=hunter2";
  for (int i = 0; i < 1100; ++i) line += fmt::format(" f{}=1", i);
  const std::string kept = after_rules({"| logfmt", kPasswordRule}, line);
  EXPECT_TRUE(kept.starts_with("password=*** f0=1"));
  EXPECT_THAT(kept, HasSubstr("f1099=1; parse_error=ingest rule '0': 1101 fields"));
  EXPECT_THAT(
      after_rules({"| logfmt | fields -pod"}, line, {{"host", "h"}, {"pod", "p"}, {"a", "b"}}),
      ::testing::StartsWith("***; host=h parse_error="));
}

TEST(IngestRules, RecordIsNotDroppedAfterARuleHasFailed) {
  const std::vector<std::string> rules = {"payment | set keep=yes", "-keep:*"};
  EXPECT_EQ(after_rules(rules, "payment", {}, {.growth_max = 0}), "payment;");
  EXPECT_EQ(after_rules(rules, "noise", {}, {.growth_max = 0}), "dropped");
}

TEST(IngestRules, TruncatedParseDoesNotReplaceTheMessage) {
  const std::string line = fmt::format(R"({{"msg":"m","a":"{}"}})", std::string(5 << 20, 'x'));
  EXPECT_TRUE(after_rules({"| json"}, line).starts_with(line + "; parse_error="));
}

TEST(IngestRules, LastSpaceOfABatchIsLeftToMasks) {
  const std::vector<std::string> rules = {"| set a=b", kPasswordRule};
  EXPECT_EQ(after_rules(rules, "password=x", {}, {.growth_max = 1000}), "password=***;");
  EXPECT_EQ(after_rules(rules, "password=x", {}, {.growth_max = 0}), "***;");
}

TEST(IngestRules, CancelledQueryGuardDoesNotAffectTheResult) {
  query::MatchGuard guard([]() -> Result<void> { return fail(Errc::kTimeout, "too slow"); });
  ASSERT_FALSE(guard.poll());
  EXPECT_EQ(after_rules({"-password", kPasswordRule}, "password=x"), "password=***;");
  EXPECT_FALSE(query::may_continue(1));
}

TEST(IngestRules, LackOfMemoryIsAnErrorAndNotAFailedRule) {
  const std::string line = "password=x " + std::string(100'000, 'y');
  int refusals = 0;
  for (std::size_t bytes = 1 << 17;; bytes *= 2, ++refusals) {
    const net::Budget pool({.name = "memory", .units = bytes, .bytes = true});
    auto grant = pool.try_acquire({.name = "user"}, 0);
    net::MemoryMeter memory(*grant, {});
    Record record{.value = to_bytes(line)};
    const auto outcome = runner_for({kPasswordRule}, memory).apply(record, {});
    if (!outcome) continue;
    EXPECT_EQ(*outcome, RuleOutcome::kChanged);
    break;
  }
  EXPECT_GT(refusals, 0);
}

TEST(IngestRules, MasksASecretWhereverItsLineIsCut) {
  const std::string pad(query::FragmentMasker::kOverlapBytes, ' ');
  const std::string line = pad + "password=hunter2" + pad + "end";
  const std::string wanted = pad + "password=***" + pad + "end|next";
  const std::vector<std::string> rules = {R"(other | mask ".+")",
                                          std::string("password ") + kPasswordRule};
  for (const std::size_t base : {pad.size(), 2 * pad.size()}) {
    for (std::size_t cut = base; cut <= base + 16; cut += 4) {
      EXPECT_TRUE(after_fragments(rules, {line.substr(0, cut), line.substr(cut)}) == wanted) << cut;
    }
  }
  const std::string endless(pad.size() - 5, 'x');
  EXPECT_EQ(after_fragments(rules, {"password=" + endless, "xx", "xx"}), "password=***|next");
}

TEST(IngestRules, HidesAMemberWhereverItsLineIsCut) {
  const std::string pad(query::FragmentMasker::kOverlapBytes, ' ');
  const auto with = [&](const char* value) {
    return fmt::format(R"({{"a":"{0}","password":"{1}","b":"{0}"}})", pad, value);
  };
  const std::string line = with("x y");
  for (const char* rule : {kPasswordRule, "| fields -password"}) {
    for (const std::size_t base : {pad.size(), 2 * pad.size()}) {
      for (std::size_t cut = base + 6; cut <= base + 26; ++cut) {
        EXPECT_TRUE(after_fragments({rule}, {line.substr(0, cut), line.substr(cut)}) ==
                    with("***") + "|next")
            << cut;
      }
    }
  }
}

TEST(IngestRules, LimitsOnlyTheMasksThatMayTakeQuadraticTime) {
  std::string line;
  std::string masked;
  for (std::size_t i = 0; i <= query::Mask::kRescansMax; ++i) {
    line += "a ";
    masked += "*** ";
  }
  const std::string rest(20'000, 'z');
  const auto rule = [](const char* pattern) {
    return std::vector{fmt::format("| mask '{}'", pattern)};
  };
  const std::string cut = masked + "[too many matches; the rest is masked]";
  for (const char* pattern :
       {"a.*b|a", "a(?:.+b)?", "a(?:.{2,}b){0,1}", "(?:(?:a.*)b|a)", "a(?:(?:..)*b|)", "(a.*|c)b|a",
        "a[^b]*b|a", R"(a(?:\w| )*b|a)", R"(a(?:\w|\040)*b|a)"}) {
    EXPECT_TRUE(after_rules(rule(pattern), line + rest) == cut + ";") << pattern;
    EXPECT_TRUE(after_rules(rule(pattern), line.substr(2) + rest) == masked.substr(4) + rest + ";")
        << pattern;
  }
  for (const char* pattern : {"a", R"(b=(\S+)|a\S*)", R"((?i)((?:a|b)\S*))", "a+(?:bc){0,3}",
                              R"(a|[*]|\+)", R"(a\w*(?:\.\w+)*)", R"(a\S*b|a)"}) {
    EXPECT_TRUE(after_rules(rule(pattern), line + rest) == masked + rest + ";") << pattern;
  }
  EXPECT_TRUE(after_rules(rule("a.*b|a"), "", {{"f", line + rest}}) == "; f=" + cut);
  EXPECT_THAT(after_rules(rule(R"(a\S*b|a)"), "a " + std::string(900, 'a')), HasSubstr("too many"));
  const std::string pad(200'000, ' ');
  EXPECT_EQ(after_fragments(rule("a.*b|a"), {line + pad, "z"}), cut + "|next");
}

TEST(IngestRules, NegatedFilterDropsNoLineInFragments) {
  EXPECT_EQ(after_fragments({"probe -failed"}, {"probe ", "failed"}), "probe failed|next");
  EXPECT_THAT(after_fragments({"-level:error"}, {R"({"level":"error",)", R"("a":1})"}),
              HasSubstr("error"));
}

TEST(IngestRules, DropsAllFragmentsOfALineOrNone) {
  EXPECT_EQ(after_fragments({"probe"}, {"probe ", "a ", "b"}), "|next");
  EXPECT_EQ(after_fragments({"probe"}, {"a ", "probe ", "b"}), "a probe b|next");
}

}  // namespace
}  // namespace lignum::ingest::ingest_rules_test
