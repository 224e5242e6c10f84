// Tests the rules by which `--mask` replaces text.

#include "storage/query/mask.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <string>
#include <utility>
#include <vector>

#include "storage/query/condition.h"

namespace lignum::query::mask_test {
namespace {

Mask mask_of(const std::vector<std::string>& patterns) { return *Mask::compile(patterns).value(); }

constexpr const char* kPasswordPattern = R"(password=(\S+))";

TEST(Mask, ReplacesGroupsOrElseTheMatch) {
  EXPECT_EQ(mask_of({kPasswordPattern}).text("password=a, password=b"),
            "password=*** password=***");
  EXPECT_EQ(mask_of({R"(\d+)"}).text("1 and 23"), "*** and ***");
  EXPECT_EQ(mask_of({R"((\w+):(\w+)@)"}).text("db://ann:x@host"), "db://***:***@host");
  EXPECT_EQ(mask_of({R"(pin=(\d+)|sk-\w+)"}).text("pin=1 sk-a"), "pin=*** ***");
  EXPECT_EQ(mask_of({R"(pin=(\d*))", R"(\b)"}).text("pin= x"), "pin= x");
}

TEST(Mask, EveryPatternSeesTheOriginalText) {
  EXPECT_EQ(mask_of({"pass", kPasswordPattern}).text("password=a"), "***word=***");
  EXPECT_EQ(mask_of({"abc", "bcd", "(b(c))"}).text("abcde"), "***e");
}

TEST(Mask, AnchorsMatchAtEveryLine) {
  EXPECT_EQ(mask_of({"^key: (.+)$"}).text("a\nkey: b\nc"), "a\nkey: ***\nc");
}

TEST(Mask, AMatchContinuesAfterBytesThatAreNotUtf8) {
  EXPECT_EQ(mask_of({kPasswordPattern}).text("password=sch\xF6n ok"), "password=*** ok");
}

TEST(Mask, RejectsPatternsThatWouldNotMaskWhatTheySuggest) {
  for (const auto& [pattern, reason] : std::vector<std::pair<std::string, std::string>>{
           {"(a", "not a regular expression: missing )"},
           {"", "empty string"},
           {R"(\d*)", "empty string"},
           {R"((\d{4}-){3}\d{4})", "repeats a group"},
           {"(?:(?P<a>b),)+", "repeats a group"}}) {
    const auto mask = Mask::compile({&pattern, 1});
    ASSERT_FALSE(mask) << pattern;
    EXPECT_THAT(mask.error().message(), testing::HasSubstr(reason));
  }
  for (const std::string pattern : {R"(((?:\d-){3}))", R"((a\)+))", "([)+])", "([[:alpha:])+])",
                                    "(?i)a(b)?", R"((a\Q)+\E))", "(a){"}) {
    EXPECT_TRUE(Mask::compile({&pattern, 1})) << pattern;
  }
}

TEST(Mask, SelectsAFieldByItsName) {
  for (const char* pattern : {kPasswordPattern, R"re("password":"([^"]+)")re"}) {
    EXPECT_EQ(mask_of({pattern}).field("password", "a \"b\" c"), "***") << pattern;
    EXPECT_EQ(mask_of({pattern}).field("user", "a"), "a") << pattern;
  }
  EXPECT_EQ(mask_of({R"(card=(\d{4})\d{2})"}).field("card", "123456"), "***56");
  EXPECT_EQ(mask_of({R"(\S+@\S+)"}).field("msg", "a@b logged in"), "*** logged in");
}

TEST(Mask, MasksEachJsonMemberAndKeepsTheRest) {
  const Mask mask = mask_of({kPasswordPattern, R"("pin": (\d+))", R"(\w+@\w+)"});
  for (const auto& [before, after] : std::vector<std::pair<std::string, std::string>>{
           {R"({"a":"password=x","b":1.50,"c":"\u00e4"})",
            R"({"a":"password=***","b":1.50,"c":"\u00e4"})"},
           {R"({"a":"\u0070assword=x\"y\nnext"})", R"({"a":"\u0070assword=***\nnext"})"},
           {R"({"a":{"password":["x",{"b":"c"},"y",null]},"d":"e"})",
            R"({"a":{"password":"***"},"d":"e"})"},
           {R"({"pin": 1234, "n": 1234})", R"({"pin": "***", "n": 1234})"},
           {R"({"a@b":1})", R"({"***":1})"},
           {R"({"MESSAGE":[97,64,98,32,255]})", R"({"MESSAGE":[42,42,42,32,255]})"},
           {R"({"password":"x","cut":"a\)", R"({"password":"***","cut":"a\)"},
           {R"({"password":"x","cu)", R"({"password":"***","cu)"},
           {"{ password=x", "{ password=***"},
           {"password=x", "password=***"}}) {
    EXPECT_EQ(mask.json(before), after);
  }
}

using MaskExamples = std::vector<std::pair<std::string, std::string>>;

TEST(Mask, PatternAndNameHideAValueInEveryNotation) {
  for (const auto& [before, after] : MaskExamples{
           {R"(password="x y" ok)", R"(password="***" ok)"},
           {R"(INFO {"db":{"password":["x"]}} ok)", R"(INFO {"db":{"password":"***"}} ok)"},
           {R"({"log":"{\"password\":7}\u00e4"})", R"({"log":"{\"password\":\"***\"}\u00e4"})"},
           {R"(5" disk b="{\"password\":\"x\"}")", R"(5" disk b="{\"password\":\"***\"}")"},
           {R"(INFO {"url":"/?password=x","a":1})", R"(INFO {"url":"/?password=***","a":1})"},
           {R"(msg="bad password=x" a=1)", R"(msg="bad password=***" a=1)"},
           {"{'password': 'x y', 'a': 1}", "{'password': '***', 'a': 1}"},
           {R"({"password"=>"x", "a"=>1})", R"({"password"=>"***", "a"=>1})"},
           {"[password] => x\n[a] => 1", "[password] => ***\n[a] => 1"},
           {"{user:ann password:x a:1}", "{user:ann password:*** a:1}"},
           {"run --password={noop}x now", "run --password=*** now"},
           {"\x1b[36mpassword\x1b[0m=\x1b[1mx\x1b[0m a",
            "\x1b[36mpassword\x1b[0m=\x1b[1m***\x1b[0m a"},
           {R"(CEF:0|a|b|1|2|c|3|password=x\= y a=1)", "CEF:0|a|b|1|2|c|3|password=*** a=1"},
           {"password = '" + std::string(999, 'x') + " y' a", "password = '***' a"},
           {R"(msg="enter password:" password= a=1)", R"(msg="enter password:" password= a=1)"}}) {
    EXPECT_EQ(mask_of({kPasswordPattern}).json(before), after);
    EXPECT_EQ(Mask::of_names({Condition::equals("password")})->json(before), after);
  }
}

TEST(Mask, NameHidesAWholeTuple) {
  for (const auto& [before, after] :
       MaskExamples{{"get(auth=('ann', 'x) y'), retries=1)", "get(auth=***, retries=1)"},
                    {"auth=('ann', f(x), y) ok", "auth=*** ok"},
                    {"auth=(b'ann', b'x') ok", "auth=*** ok"},
                    {"auth=(None, 'x') ok", "auth=*** ok"},
                    {"auth=( (7, 'x'), 'y') ok", "auth=*** ok"},
                    {"auth=(True, -1.5, r'x') ok", "auth=*** ok"},
                    {"auth=(0, 10] user=ann", "auth=***, 10] user=ann"},
                    {"auth=(ab);x ok", "auth=*** ok"},
                    {"auth=(can't user=ann", "auth=*** user=ann"},
                    {"get(options=(auth='x', a=1))", "get(options=(auth='***', a=1))"}})
    EXPECT_EQ(Mask::of_names({Condition::equals("auth")})->json(before), after);
  EXPECT_EQ(mask_of({R"(auth=(\S+))"}).json("auth=('ann', '" + std::string(300, 'x') + "') ok"),
            "auth=*** ok");
}

TEST(Mask, NameDoesNotCountTowardAPatternForValues) {
  const std::string line = R"({"@timestamp":"now","a":{"long_name":"short","to":"ann@x"}})";
  EXPECT_EQ(mask_of({R"(\S{12,})", R"(\S+@\S+)"}).json(line),
            R"({"@timestamp":"now","a":{"long_name":"short","to":"***"}})");
  EXPECT_EQ(mask_of({"pin=([^&]+)"}).text("pin=1&user=ann"), "pin=***&user=ann");
}

TEST(Mask, ReplacesAnUnpairedSurrogateWhole) {
  EXPECT_EQ(mask_of({"83"}).json(R"({"a":"x\ud83dy"})"), R"({"a":"x***y"})");
}

// Counts the bytes that are searched, which would be billions if any of these were quadratic.
TEST(Mask, SearchesEachByteABoundedNumberOfTimes) {
  for (const char* unit : {"a=", "a={", "a:\"", R"({"a":)", R"(["a",)", "\\", "\x1b[1m\\\\n"}) {
    std::string line;
    while (line.size() < 50'000) line += unit;
    std::size_t searched = 0;
    const Mask mask =
        mask_of({kPasswordPattern}).with_check([&](const auto*, std::size_t bytes, std::size_t) {
          searched += bytes;
          return true;
        });
    EXPECT_FALSE(mask.json(line + R"( "password":"hunter2")").contains("hunter2")) << unit;
    EXPECT_LT(searched, 1000 * line.size()) << unit;
  }
}

TEST(FragmentMasker, FindsAMatchWhereverTheLineIsCut) {
  const Mask mask = mask_of({kPasswordPattern});
  const std::string padding(FragmentMasker::kOverlapBytes, ' ');
  const std::string line = padding + "password=hunter2" + padding;
  const std::string expected = padding + "password=***" + padding;
  // The secret lies across the end of the fragment, or across the start of the overlap.
  for (const std::size_t first : {padding.size(), 2 * padding.size()}) {
    for (std::size_t cut = first; cut <= first + 16; ++cut) {
      FragmentMasker masker;
      std::string masked = masker.add(mask, line.substr(0, cut), {.continues = true});
      masked += masker.add(mask, line.substr(cut), {});
      EXPECT_TRUE(masked == expected) << cut;
    }
  }
}

TEST(FragmentMasker, OmitsTheRestOfTheLineAfterAnOverlongMatch) {
  const Mask mask = mask_of({kPasswordPattern});
  FragmentMasker masker;
  const std::string secret(2 * FragmentMasker::kOverlapBytes, 'x');
  EXPECT_EQ(masker.add(mask, "password=" + secret, {.continues = true}), "password=***");
  EXPECT_EQ(masker.add(mask, secret, {.continues = true}), "");
  EXPECT_EQ(masker.add(mask, secret, {}), "");
  EXPECT_EQ(masker.add(mask, "next line", {}), "next line");
}

}  // namespace
}  // namespace lignum::query::mask_test
