// Tests the query language: parsing, errors, matching, batch filtering and highlighting.

#include "storage/query/query.h"

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "storage/format/level.h"
#include "storage/query/condition.h"
#include "storage/query/json_normalization.h"
#include "storage/query/matching.h"
#include "storage/query/text_forms.h"
#include "storage/query/unicode.h"
#include "storage/text/encoding.h"

namespace lignum::query::query_test {
namespace {

using testing::Each;
using testing::ElementsAre;
using testing::Gt;
using testing::HasSubstr;

class QueryTest : public testing::Test {
 protected:
  bool matches(std::string_view text) {
    const auto query = Query::parse(text);
    EXPECT_TRUE(query) << text << ": " << (query ? "" : query.error().message());
    if (!query) return false;
    const ReadRecord record{.stream = "app",
                            .stream_id = StreamId(1),
                            .shard = ShardNumber(0),
                            .offset = Offset(0),
                            .event_time = 1'700'000'000'500,
                            .key = std::nullopt,
                            .value = std::as_bytes(std::span<const char>(value_)),
                            .level = level_,
                            .fields = fields_};
    return query->matches(record);
  }
  void set(std::string_view value, std::vector<FieldView> fields = {}) {
    value_ = value;
    fields_ = std::move(fields);
  }
  // Checks queries that match the message, and queries that do not.
  void check(std::string_view message, const std::vector<std::string_view>& found,
             const std::vector<std::string_view>& missed) {
    set(message);
    for (const std::string_view text : found)
      EXPECT_TRUE(matches(text)) << text << " in " << message;
    for (const std::string_view text : missed)
      EXPECT_FALSE(matches(text)) << text << " in " << message;
  }

  std::string value_;
  std::optional<Level> level_ = Level::kWarn;
  std::vector<FieldView> fields_;
};

std::string refusal(std::string_view text) {
  const auto query = Query::parse(text);
  EXPECT_FALSE(query) << text;
  return query ? "" : query.error().message();
}

TEST_F(QueryTest, DoesNotSearchSerializedFormOfNestedObject) {
  set(R"({"a":{"b":1.5,"c":"x\\ny"}})");
  EXPECT_TRUE(matches("1.5"));
  EXPECT_FALSE(matches("5E0"));
}

TEST_F(QueryTest, FindsWholeWordsInAnyOrder) {
  set("Connection to 10.0.0.1:7400 refused: time_out (os error 111)");
  for (const std::string_view text :
       {"refused", "refused connection", "\"error 111\"", "10.0.0.1:7400", "refu*", "*fused",
        "con*on", "Connection", "", "  ", "'os error'", "(refused)", "time_out", "111"}) {
    EXPECT_TRUE(matches(text)) << text;
  }
  for (const std::string_view text :
       {"refuse", "fused", "CONNECTION", "time", "\"refu*\"", "\"error  111\"", "11"}) {
    EXPECT_FALSE(matches(text)) << text;
  }
  set("Prüfung bestanden, 错误 gefunden");
  EXPECT_TRUE(matches("prüfung"));
  EXPECT_FALSE(matches("fung")) << "ü is a letter";
  EXPECT_TRUE(matches("错误"));
}

TEST_F(QueryTest, CombinesWithAndOrNot) {
  set("a b");
  EXPECT_TRUE(matches("a b"));
  EXPECT_TRUE(matches("a AND b"));
  EXPECT_FALSE(matches("a c"));
  EXPECT_TRUE(matches("c OR a"));
  EXPECT_TRUE(matches("a OR c d")) << "OR binds less than AND";
  EXPECT_FALSE(matches("(a OR c) d"));
  EXPECT_TRUE(matches("a -c"));
  EXPECT_FALSE(matches("a -b"));
  EXPECT_TRUE(matches("NOT (c OR d)"));
  EXPECT_FALSE(matches("!a"));
}

TEST_F(QueryTest, ComparesLevelsByRank) {
  for (const std::string_view text :
       {"level:warn", "level:>=info", "level:<=warn", "level:<error", "level:info..error",
        "level=warn", "level!=info", "level:*", "level=info level=warn", "level:warning"}) {
    EXPECT_TRUE(matches(text)) << text;
  }
  EXPECT_FALSE(matches("level:>warn"));
  EXPECT_FALSE(matches("level:error"));
  level_.reset();
  EXPECT_FALSE(matches("level:<=fatal"));
  EXPECT_TRUE(matches("-level:*"));
  EXPECT_TRUE(matches("level!=info"));
}

TEST_F(QueryTest, ComparesFields) {
  set("x", {{.name = "host", .value = "web1.example.com"},
            {.name = "status", .value = "503"},
            {.name = "empty", .value = ""}});
  for (const std::string_view text :
       {"host:web1", "host:WEB* OR host:web1", "host=web1.example.com", "host=web*", "host!=web1",
        "host:~\"^web\\d\"", "host=~^web", "host!~db", "status:>=500", "status:500..599",
        "status<504", "status:503", "host:*", "-user:*", "empty=\"\"", "host=db1 host=web1*",
        "\"host\":\"example.com\""}) {
    EXPECT_TRUE(matches(text)) << text;
  }
  for (const std::string_view text : {"host:web", "host=web1", "status:>503", "user:*", "host:>5",
                                      "host=web* AND host=db1", "status=50"}) {
    EXPECT_FALSE(matches(text)) << text;
  }
}

TEST_F(QueryTest, SearchesMessageAndFields) {
  set("request failed",
      {{.name = "exception.type", .value = "KeyError"},
       {.name = "exception.stacktrace", .value = "Traceback:\n  File \"a.py\"\nKeyError: 'id'"},
       {.name = "request_id", .value = "7f3a91c2"},
       {.name = "file_position", .value = "4711:20"}});
  for (const std::string_view text :
       {"KeyError", "7f3a91c2", "keyerror", "failed 7f3a91c2", "\"KeyError: 'id'\"", "7f3a*",
        "~^7f3a", "msg:failed", "message:failed", "-timeout"}) {
    EXPECT_TRUE(matches(text)) << text;
  }
  for (const std::string_view text :
       {"7f3a", "-KeyError", "-~Key", "msg:KeyError", "message:KeyError", "\"failed KeyError\"",
        "exception", "4711"}) {
    EXPECT_FALSE(matches(text)) << text;
  }
}

TEST_F(QueryTest, WordsAreFoundInEscapedStrings) {
  check(R"({"note":"\u652f\u4ed8\u6210 \u041e\u0448\u0438\u0431\u043a\u0430 \ud83d\ude00"})",
        {"支付", "ошибка", "Ошиб*", "\"成 ошибка\"", "😀", "msg:支付", "~шибк", "u652f",
         "note:~\"支.成\""},
        {"-支付", "шибка", "~\"支.成\""});
  for (const std::string_view message :
       {R"({"a":"line1\nrefused \"x\" http:\/\/shop\tid=7"})",
        R"(5" disk a="line1\nrefused \"x\" http:\/\/shop\tid=7")",
        R"(INFO {"a":"line1\nrefused \"x\" http:\/\/shop\tid=7 and the rest is cut o)"}) {
    check(message, {"refused", "'refused \"x\"'", "http://shop", "id=7", "id: 7"}, {"efused"});
  }
  check(R"({"log":"{\"note\":\"\\u652f\\nrefused\"}"})", {"log:支", "支", "refused"}, {"付"});
  check(R"({"log":"\u001b[31mrefused\u001b[0m"})", {"refused"}, {"~\"^refused\""});
  set("request", {{.name = "body", .value = R"(["\u652f\u4ed8"])"}});
  EXPECT_TRUE(matches("支付"));
}

TEST_F(QueryTest, BackslashesOfPathsAreNotEscapes) {
  check(R"(C:\new\table "is locked")", {"new", "table"}, {"ew", "able"});
  check(R"({"path":"C:\\new\\table"})", {"new", R"(C:\new\table)"}, {"ew", "able", "path:ew"});
}

// Users paste text from their logs, and type the syntax of other tools.
TEST_F(QueryTest, FindsPastedText) {
  const auto finds = [&](std::string_view message, const std::vector<std::string_view>& texts) {
    for (const std::string_view text : texts) {
      set(message);
      EXPECT_TRUE(matches(text)) << text << " in the message";
      set("request", {{.name = "body", .value = message}});
      EXPECT_TRUE(matches(text)) << text << " in a field";
      set("GET /other?id=70 user.id: 50 C:\\temporary http://shop/card fe80::10 key=\"a\"");
      EXPECT_FALSE(matches(text)) << text;
    }
  };
  finds("GET /cart?id=7 500", {"/cart?id=7", "id=7", "'GET /cart?id=7 500'", "GET /cart?id=7 500"});
  finds(R"(C:\temp\orders.db is locked)", {R"(C:\temp)", R"(C:\temp\orders.db is locked)"});
  finds("see http://shop/cart?a=b&c=d#top", {"http://shop/cart?a=b&c=d#top", "c=d"});
  finds("user.id: 5 logged in", {"user.id: 5", "user.id:5", "user.id=5", "user.id: 5 logged"});
  finds("Error: connection refused", {"Error: connection refused", "error: connection", "Error:"});
  finds("listening on [fe80::1]:7400 and :8080, ::1",
        {"[fe80::1]:7400", "fe80::1", "listening on", ":8080", "::1"});
  finds("2026-12-22T07:23:15.123Z up",
        {"2026-12-22T07:23:15.123Z", "2026-12-22", "07:23:15", "07:23"});
  finds("key=\"a b\" user='bob'", {"key=\"a b\"", "user='bob'", "user=bob", "key:\"a b\""});
  finds("took {\"id\":7,\"user\":\"bob\"} 5 ms",
        {"{\"id\":7}", "id:7", "\"id\":7", "\"user\":\"bob\"", "{\"id\":7,\"user\":\"bob\"}"});
  finds("std::vector<int> x = 5; node->next", {"std::vector", "x = 5;", "x=5", "node->next"});
  finds("SELECT * FROM users WHERE id = 7", {"SELECT * FROM users WHERE id = 7"});
  finds("token dGVzdA== expired", {"dGVzdA==", "dGVzdA== expired", "token dGVzdA=="});
}

TEST_F(QueryTest, FindsAPastedLineOfLogfmt) {
  set("level=error msg=\"disk full\" host=db1");
  for (const std::optional<Level> level : {std::optional(Level::kError), std::optional<Level>()}) {
    level_ = level;
    for (const std::string_view text :
         {"level=error msg=\"disk full\" host=db1", "msg=\"disk full\"", "level=error",
          "level=warn level=error", "-msg=boom", "-level=warn"}) {
      EXPECT_TRUE(matches(text)) << text;
    }
    for (const std::string_view text :
         {"level=error msg=full", "level=warn", "msg!=\"disk full\"", "-level=error"}) {
      EXPECT_FALSE(matches(text)) << text;
    }
  }
  level_ = Level::kInfo;
  EXPECT_FALSE(matches("level=error")) << "the level of the record wins";
}

// Text such as status=500 in the message is ignored if the record has that field.
TEST_F(QueryTest, AFieldWinsOverTextThatLooksLikeIt) {
  set("upstream: status=500", {{.name = "status", .value = "200"}});
  EXPECT_FALSE(matches("status=500"));
  EXPECT_TRUE(matches("status!=500"));
  EXPECT_TRUE(matches("\"status=500\""));
  EXPECT_FALSE(matches("status>=500"));
  set("upstream: /?status=500");
  EXPECT_TRUE(matches("status=500"));
  EXPECT_FALSE(matches("status!=500"));
  EXPECT_FALSE(matches("-status=500"));
  EXPECT_FALSE(matches("\"status\"=500")) << "a name in quotes is a field";
  set("host=web1.example.com");
  EXPECT_FALSE(matches("host=web1"));
  EXPECT_TRUE(matches("host:web1"));
}

TEST_F(QueryTest, AcceptsLokiAndJsonSelectors) {
  set("refused", {{.name = "region", .value = "uk"},
                  {.name = "status", .value = "500"},
                  {.name = "user", .value = R"({"id":7,"tags":["a"]})"}});
  for (const std::string_view text :
       {"{region=\"uk\"}", "{region=\"uk\", status=~\"5..\"} refused", "{region!=\"de\"}", "*",
        "_exists_:region", "status==500", "status == 500", "status = 500", "status >= 500",
        "region : uk", "{\"region\":\"uk\",\"status\":500}",
        "{\"user\":{\"id\":7},\"region\":\"uk\"}"}) {
    EXPECT_TRUE(matches(text)) << text;
  }
  for (const std::string_view text :
       {"{region=\"de\"}", "{region=\"uk\",status=\"200\"}", "{status=~\"5.\"}", "status==50",
        "status > 500", "_exists_:id", "{\"user\":{\"id\":8}}", "region : de"}) {
    EXPECT_FALSE(matches(text)) << text;
  }
}

TEST_F(QueryTest, ComparesEveryDigitOfANumber) {
  set("x", {{.name = "n", .value = "9007199254740993"},
            {.name = "long", .value = "-123456789012345678901234567891"},
            {.name = "e", .value = "1e3"}});
  for (const std::string_view text :
       {"n>9007199254740992", "n>=9007199254740993", "n<9007199254740994", "n<=9007199254740993",
        "n:9007199254740993..9007199254740993", "n>9007199254740992.9", "n<9007199254740993.1",
        "long<-123456789012345678901234567890", "e>=1000", "e<=1000.0", "n>1", "n>=0009e15"}) {
    EXPECT_TRUE(matches(text)) << text;
  }
  for (const std::string_view text :
       {"n>9007199254740993", "n<9007199254740993", "n<=9007199254740992",
        "n:9007199254740992..9007199254740992", "long>-123456789012345678901234567891", "e>1000"}) {
    EXPECT_FALSE(matches(text)) << text;
  }
}

TEST_F(QueryTest, FindsWordSplitByColorCode) {
  set("\x1b[1;31mERR\x1b[31mOR\x1b[0m disk hot", {});
  EXPECT_TRUE(matches("error"));
  EXPECT_FALSE(matches("-error"));
}

TEST_F(QueryTest, MatchesNestedJsonMembers) {
  set("x",
      {{.name = "user", .value = R"({"id":7,"name":"Ada L","tags":["a","b"],"x.y":{"z":1.5}})"}});
  for (const std::string_view text : {"user.id:7", "user.id=7", "user.id>6", "user.name:ada",
                                      "user.tags=b", "user.x.y.z=1.5", "user.tags:*"}) {
    EXPECT_TRUE(matches(text)) << text;
  }
  EXPECT_FALSE(matches("user.id:8"));
  EXPECT_FALSE(matches("user.i:*"));
  EXPECT_FALSE(matches("\"id\"=7"));
  set(R"({"user":{"id":7},"msg":"hello","ok":true})");
  EXPECT_TRUE(matches("user.id:7 msg:hello ok:true"));
  set("{no json", {{.name = "user", .value = "{"}});
  EXPECT_FALSE(matches("user.id:7"));
}

TEST_F(QueryTest, ComparesTheEventTime) {
  EXPECT_TRUE(matches("_time:>=@1700000000.5 _time:<@1700000001"));
  EXPECT_FALSE(matches("_time:<@1700000000.5"));
}

TEST(Query, RejectsInvalidSyntax) {
  EXPECT_THAT(refusal("host:web1 level:wran"), HasSubstr("character 17 ('wran'): a level is"));
  EXPECT_THAT(refusal("level:3"), HasSubstr("level:>=warn"));
  EXPECT_THAT(refusal("a OR"), HasSubstr("at the end: a word is missing"));
  EXPECT_THAT(refusal("OR a"), HasSubstr("a word is missing"));
  EXPECT_THAT(refusal("(a"), HasSubstr("not closed"));
  EXPECT_THAT(refusal("a)"), HasSubstr("unmatched ')'"));
  EXPECT_THAT(refusal("()"), HasSubstr("a word is missing"));
  EXPECT_THAT(refusal("\"a"), HasSubstr("not closed"));
  EXPECT_THAT(refusal("file not found"), HasSubstr("character 6 ('not'): write NOT"));
  EXPECT_THAT(refusal("~ x"), HasSubstr("a pattern is missing"));
  EXPECT_THAT(refusal("main()"), HasSubstr("needs quotes"));
  EXPECT_THAT(refusal("host:>web"), HasSubstr("only numbers"));
  EXPECT_THAT(refusal("host:(a OR b)"), HasSubstr("(host:web1 OR host:web2)"));
  EXPECT_THAT(refusal("~\"(\""), HasSubstr("not a regular expression"));
  EXPECT_THAT(refusal("host:**"), HasSubstr("matches every text"));
  EXPECT_THAT(refusal("status:[500 TO 599]"), HasSubstr("status:500..599"));
  EXPECT_THAT(refusal("- a"), HasSubstr("directly before"));
  EXPECT_THAT(refusal("_time:5m"), HasSubstr("--since"));
  EXPECT_THAT(refusal("error | count"), HasSubstr("pipes are not supported here"));
  EXPECT_THAT(refusal("{a=\"b\"} |= \"x\""), HasSubstr("write only the text"));
  EXPECT_THAT(refusal("{a=\"b\"} != \"x\""), HasSubstr("write -\"text\""));
  EXPECT_THAT(refusal("{}"), HasSubstr("'{id}'"));
  EXPECT_THAT(refusal("{a=b"), HasSubstr("'{id}'"));
  EXPECT_THAT(refusal("status>=5OO"), HasSubstr("only numbers"));
  EXPECT_THAT(refusal("List<String>"), HasSubstr("needs quotes"));
  EXPECT_THAT(refusal("ä ü level:x"), HasSubstr("character 11 ("));
}

TEST(Query, EnforcesSizeLimits) {
  EXPECT_THAT(refusal(std::string(Query::kBytesMax + 1, 'a')), HasSubstr("bytes"));
  EXPECT_THAT(refusal(std::string(Query::kDepthMax + 1, '(') + "a"), HasSubstr("parentheses"));
  std::string words;
  for (std::size_t i = 0; i <= Query::kPatternsMax; ++i) words += "w ";
  EXPECT_THAT(refusal(words), HasSubstr("at most 64 words"));
  std::string hosts;
  for (int i = 0; i < 1000; ++i) hosts += "host=" + std::to_string(i) + " ";
  EXPECT_TRUE(Query::parse(hosts));
}

TEST(Query, KnowsWhichLevelsCanMatch) {
  const auto levels = [](std::string_view text) { return Query::parse(text)->levels(); };
  EXPECT_EQ(levels("level:>=warn"), *parse_level_filter("warn"));
  EXPECT_EQ(levels("level:>=warn x"), *parse_level_filter("warn"));
  EXPECT_EQ(levels("level:>=warn OR x"), 0xFFFFFFFFU);
  EXPECT_EQ(levels("-level:>=warn"), ~*parse_level_filter("warn"));
  EXPECT_EQ(levels("-(level:>=warn x)"), 0xFFFFFFFFU);
  EXPECT_TRUE(Query::parse("level:error OR level:fatal")->filters_only_levels());
  EXPECT_TRUE(Query::parse("")->filters_only_levels());
  EXPECT_FALSE(Query::parse("level:error x")->filters_only_levels());
}

TEST(Query, ClassifiesBatchByTimesAndLevels) {
  const BatchTraits batch{.earliest = 10'000,
                          .latest = 20'000,
                          .levels = level_bit(Level::kInfo) | level_bit(Level::kWarn)};
  const auto share = [&](std::string_view text) {
    return Query::parse(text)->match_extent_of(batch);
  };
  for (const std::string_view text : {"_time:>@20.1", "_time:<@9", "_time:>@20.1 x", "level:error",
                                      "NOT _time:>=@10", "level:error OR _time:<@9"}) {
    EXPECT_EQ(share(text), MatchExtent::kNone) << text;
  }
  for (const std::string_view text : {"", "_time:>=@10", "level:>=info", "level:error OR _time:>@1",
                                      "_time:>=@10 level!=error", "x OR _time:<=@20"}) {
    EXPECT_EQ(share(text), MatchExtent::kAll) << text;
  }
  for (const std::string_view text :
       {"x", "_time:>@10", "_time:>@15", "level:info", "_time:>=@10 x", "NOT x"}) {
    EXPECT_EQ(share(text), MatchExtent::kUnknown) << text;
  }
}

// The result for a batch must hold for each of its records, even if a time equals a bound.
TEST(Query, BatchResultAgreesWithRecords) {
  Random random(29);
  const auto time = [&] { return static_cast<TimeMs>(1'700'000'000'000 + random.below(5)); };
  const auto bound = [&] {
    constexpr std::array<std::string_view, 4> kComparisons = {"<", "<=", ">", ">="};
    constexpr std::array<std::string_view, 3> kFractions = {"", "000", "500"};
    return fmt::format("_time:{}@1700000000.00{}{}", kComparisons.at(random.below(4)),
                       random.below(6), kFractions.at(random.below(3)));
  };
  std::array<int, 3> seen{};
  for (int round = 0; round < 20'000; ++round) {
    std::string text = random.below(3) == 0 ? "NOT (" + bound() : "(" + bound();
    if (random.below(2) == 0) text += (random.below(2) == 0 ? " OR " : " ") + bound();
    text += random.below(4) == 0 ? ") level:error" : ")";
    const auto query = Query::parse(text);
    ASSERT_TRUE(query) << text;
    std::vector<ReadRecord> records(1 + random.below(3));
    BatchTraits batch{.earliest = std::numeric_limits<TimeMs>::max(), .latest = 0};
    for (ReadRecord& record : records) {
      record.event_time = time();
      record.level = random.below(2) == 0 ? Level::kError : Level::kInfo;
      batch.earliest = std::min(batch.earliest, record.event_time);
      batch.latest = std::max(batch.latest, record.event_time);
      batch.levels |= level_bit(record.level);
    }
    const auto matching = std::ranges::count_if(
        records, [&](const ReadRecord& record) { return query->matches(record); });
    const MatchExtent share = query->match_extent_of(batch);
    ++seen.at(static_cast<std::size_t>(share));
    const bool right = share == MatchExtent::kUnknown ||
                       matching == (share == MatchExtent::kAll ? std::ssize(records) : 0);
    ASSERT_TRUE(right) << text << " of " << batch.earliest << " to " << batch.latest;
  }
  EXPECT_THAT(seen, Each(Gt(1'000)));
}

TEST(Query, HighlightsSearchTerms) {
  const auto marked = [](std::string_view query, std::string_view text) {
    std::vector<std::string_view> parts;
    for (const Condition& condition : Query::parse(query)->highlights()) {
      for (const Span span : condition.find_all(text)) {
        parts.push_back(text.substr(span.begin, span.end - span.begin));
      }
    }
    return parts;
  };
  EXPECT_THAT(marked("-b host:web ~x*", "b web axXb"), ElementsAre("xX"));
  EXPECT_THAT(marked("-b a:=1", "b 1"), ElementsAre());
  EXPECT_THAT(marked("time", "timeout Time"), ElementsAre("Time"));
  EXPECT_THAT(marked("strasse 12 café", "İ Straße，１２号 cafe\u0301!"),
              ElementsAre("Straße", "１２", "cafe\u0301"));
}

TEST_F(QueryTest, FindsWordsInScriptsWithoutSpaces) {
  check("订单88412支付失败", {"88412", "支付", "失败", "单88412支", "884*", "支付\u3000订单"},
        {"8841", "412", "付支", "支付\u3000成功"});
  check("错误：refused，连接10.0.0.7失败", {"refused", "10.0.0.7", "\"错误:refused\""},
        {"10.0.0.70"});
  check("ユーザーaliceがログイン", {"alice", "ログイン", "ﾛｸﾞｲﾝ", "ユーザー"}, {"ali", "ロク"});
  check("사용자bob님이 로그인", {"bob", "사용자", "로그", "\u1105\u1169"}, {"bo", "로그이"});
  check("ข้อผิดพลาดid7ไม่พบ", {"ผิดพลาด", "id7", "ไม่"}, {"id", "ไม"});
  check("订单id=7失败 /?user=张三", {"id=7", "user=张三", "user:张"}, {"id=70", "user=张"});
  set("x", {{.name = "note", .value = "订单88412支付失败"}});
  EXPECT_TRUE(matches("note:88412 note:支付 88412"));
}

TEST_F(QueryTest, CaseIsFoldedInEveryScriptUnlessThereIsACapital) {
  check("ОШИБКА Подключения", {"ошибка", "Подключения", "подкл*", "~шибк", "~ош.бка"},
        {"Ошибка", "шибка", "~Ошибка", "~Ош.бка"});
  check("ΟΔΟΣ οδός", {"οδος", "οδοσ", "οδόσ"}, {"Οδος", "οδο"});
  check("Straße GRÖSSE", {"strasse", "straße", "größe", "Straße", "~röß"}, {"Strasse", "stras"});
  check("İSTANBUL ISI", {"istanbul", "ısı", "İSTANBUL", "~stanbul", "~ıstan"}, {"ISTANBUL"});
  check("ＥＲＲＯＲ　５０３ ﬁle", {"error", "ERROR", "503", "\"error 503\"", "ｆｉｌｅ"},
        {"Error", "50"});
}

TEST_F(QueryTest, CombiningMarksJoinAndPunctuationSeparates) {
  check("cafe\u0301 vie\u0302\u0323t", {"café", "cafe\u0301", "vi\u1EC7t"}, {"cafe", "vie", "t"});
  check("किताब", {"किताब"}, {"क", "ताब"});
  check("«a»“b”—c…d،e।f×g№5 h™ ⚠\uFE0Fi 🔥j", {"a b c d e f g 5 h i j"}, {"no5", "htm"});
  check("no\u00A0route\u200Bto \u2068bob\u2069 Ver\u00ADbindung",
        {"\"no route\"", "\"to bob verbindung\""}, {"bindung", "routeto"});
  EXPECT_THAT(refusal("\u00AD"), HasSubstr("matches every text"));
}

TEST_F(QueryTest, InvalidBytesSeparateWordsAndMatchWildcards) {
  check("id\xFFweb1 gr\xFC\xDF done\xE2\x82",
        {"id", "web1", "done", "id*1", "gr\xFC\xDF", "msg=id*", "~id.*done", "~^id.web1"},
        {"idweb1", "id*done"});
  check("xé", {}, {"x\xC3", "\xA9"});
}

// Otherwise the prefilter would skip records that match.
TEST(Unicode, MayHideLiteralsCoversEveryCharacter) {
  for (std::int32_t code = 0x80; code < 0x30000; ++code) {
    std::string text = "i";
    append_character(code, text);
    text += 'b';
    if (may_hide_literals(text)) continue;
    for (const Case letters : {Case::kExact, Case::kFolded}) {
      ASSERT_TRUE(text.contains(longest_literal(normalized(text, letters)))) << code;
    }
  }
}

TEST_F(QueryTest, WildcardsStayWithinOneTokenAndEndAtBoundaries) {
  check("a-bx a-b-c abab", {"a*b", "a*b*c", "*b", "ab*ab", "a**c", "a-*"},
        {"c*a", "x*", "aba*bab", "*ba", "a*x*c"});
  check("x3t7 22t07", {"22", "07"}, {"7", "x3", "t07"});
}

TEST_F(QueryTest, LogfmtPairsAreFieldsLikeMembersOfJson) {
  const std::vector<std::string_view> found = {"status=503",    "\"status\"=503",
                                               "status>=500",   "status:500..599",
                                               "status!=200",   "ms<0.75",
                                               "path=\"/a b\"", "path=/a*",
                                               "path:b",        "path:~^/a",
                                               "user.id:*",     "empty=\"\"",
                                               "-other:*",      "\"msg\"=\"é \\\"x\\\" a=1\""};
  const std::vector<std::string_view> missed = {"status>503", "status=50", "path=/a",
                                                "a:*",        "-status:*", "status!=503"};
  check(R"({"msg":"é \"x\" a=1","status":503,"ms":0.5,"path":"/a b","user.id":7,"empty":""})",
        found, missed);
  check(R"(msg="\u00e9 \"x\" a=1" status=503 ms=0.5 path="/a b" user.id=7 empty=)", found, missed);
  check(
      "INFO \"GET a=1\" \x1b[36mstatus\x1b[0m=503\tms=0.5 /?other=1 path=\"/a b\" user.id=7 empty= "
      "msg=\"é \\\"x\\\" a=1",
      found, missed);
  check("failed (for user='bob', id=7) n=2. path=/a?b v=\"1,2\"",
        {"user=bob", "id=7", "n=2", "id:7"}, {"\"id\"=7", "path=/a", "path=/", "v=1"});
}

TEST(Query, ValueOfReturnsFirstOccurrence) {
  const std::string_view text = R"(a=1 a=2 b=3 c="\ud83d\udd25\q\ud83d" d==4)";
  const std::array<FieldView, 1> fields = {{{.name = "b", .value = "own"}}};
  const ReadRecord record{.value = std::as_bytes(std::span(text)), .fields = fields};
  EXPECT_EQ(value_of("a", record), "1");
  EXPECT_EQ(value_of("b", record), "own");
  EXPECT_EQ(value_of("c", record), R"(🔥\q\ud83d)");
  EXPECT_EQ(value_of("d", record), std::nullopt);
}

TEST_F(QueryTest, JsonValuesAreSeenAsWritten) {
  check(R"({"a":25.30,"b":1e999,"c":{"d": 4.0},"e":[1.0, [-0]],"f":[],"\u0067":1,"g":2})",
        {"a=25.30", "a:25.3..25.3", "b=1e999", R"(c='{"d": 4.0}')", "c.d=4.0", "e='[1.0, [-0]]'",
         "e=-0", "f:*", "g=1 AND g=2"},
        {"a=25.3", "c.d=4", "e=1", "e='[-0]'"});
}

TEST_F(QueryTest, JsonKeepsAllDigitsOfLongNumbers) {
  check(R"({"id":123456789012345678901234567891,"x":0.10000000000000000001,"s":"a\"1"})",
        {"id>123456789012345678901234567890", "\"id\"=123456789012345678901234567891", "x>0.1",
         "s:a"},
        {"id>123456789012345678901234567891", "x<=0.1"});
}

TEST_F(QueryTest, JsonBeyondTheDepthLimitIsTextAndHidesNoOtherMember) {
  for (const std::size_t arrays : {kJsonDepthMax - 2, kJsonDepthMax - 1, 100 * kJsonDepthMax}) {
    set(fmt::format(R"({{"deep":{}{{"id":7}}{},"status":503}})", std::string(arrays, '['),
                    std::string(arrays, ']')));
    EXPECT_TRUE(matches("status>=500 deep:id")) << arrays;
    EXPECT_EQ(matches("deep.id>6"), arrays + 2 <= kJsonDepthMax) << arrays;
  }
}

TEST_F(QueryTest, MsgIsTheMessageMemberOfAJsonLine) {
  for (const std::string_view line :
       {R"({"msg":"disk full","timeout":3})", R"({"event":"timeout","message":"disk\u0020full"})",
        R"({"message":null,"log":{"timeout":3},"event":"disk full"})",
        R"({"log":"disk full\n","stream":"timeout"})",
        R"({"body":{"stringValue":"disk full"},"err":{"msg":"timeout"}})"}) {
    check(line, {"msg='disk full'", "message:~^disk", "_line:timeout"},
          {"msg=disk", "msg:timeout"});
  }
  check(R"({"msg":"\u001b[31mdisk\u001b[0m full"})", {"msg:~'^disk full$'"}, {});
  check(R"({"timeout":3})", {"msg:timeout"}, {});
  check(R"({"msg":"cut","timeout":)", {"msg:timeout"}, {});
}

TEST_F(QueryTest, QuotedTextMatchesLiterally) {
  for (const std::string_view text : {R"(a "b" \ c)", R"(\")", "a\nb", "\\\\"}) {
    set("x", {{.name = "f", .value = text}});
    EXPECT_TRUE(matches("f=" + quoted(text))) << text;
  }
}

// The numbers are the peaks that were measured with RE2 2022-06-01.
TEST(RegexParserBytes, CoversUnicodeClassesAndExpandedRepetitions) {
  EXPECT_GE(regex_parser_bytes(R"(\pL)"), 31'900U);
  EXPECT_GE(regex_parser_bytes("a{0,999}"), 128'000U);
  EXPECT_GE(regex_parser_bytes("a{999,}"), 8'300U);
  EXPECT_LT(regex_parser_bytes("a,999 b{1,99999999999999999999}"), 200'000U);
}

// The keys of a search index are taken from the runs of ASCII, in lowercase.
void add_ascii_runs(std::string_view text, std::set<std::string>& runs) {
  for (std::size_t at = 0; at < text.size(); ++at) {
    std::string run(text.substr(at, skip_ascii(text, at) - at));
    at += run.size();
    std::ranges::transform(run, run.begin(), ascii_lower);
    if (!run.empty()) runs.insert(run);
  }
}

TEST(TextForms, BinaryValueHasTheWordsOfItsWholeNormalizedForms) {
  // Among these are a soft hyphen, an accent, a ligature, truncated characters and a surrogate.
  constexpr auto kPieces = std::to_array<std::string_view>(
      {"a", "E", "i", "7", " ", "\u00AD", "\u0301", "\u0307", "\uFB01", "ß", "\U0001D400", "\xFF",
       "\x81", "\xC3", "\xE2\x82", "\xED\xA0\x80"});
  Random random(1, "forms");
  for (int i = 0; i < 5000; ++i) {
    std::string text;
    for (auto left = random.below(16); left > 0; --left)
      text += kPieces.at(random.below(kPieces.size()));
    std::set<std::string> expected;
    for (const std::string& form :
         {text, normalized(text, Case::kExact), normalized(text, Case::kFolded)}) {
      add_ascii_runs(form, expected);
    }
    std::set<std::string> found;
    each_form(text, [&](std::string_view form) { add_ascii_runs(form, found); });
    ASSERT_EQ(found, expected) << testing::PrintToString(text);
  }
}

}  // namespace
}  // namespace lignum::query::query_test
