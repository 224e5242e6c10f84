// What the LogQL of Grafana and logcli selects.

#include "server/http/formats/logql.h"

#include <gtest/gtest.h>

#include <chrono>
#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/query/query.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "server/http/formats/logql_scanner.h"
#include "server/http/formats/logql_stages.h"
#include "server/http/formats/loki_labels.h"
#include "storage/format/level.h"

namespace lignum::server::http {
namespace {

struct Line {
  std::string_view text;
  std::optional<Level> level = std::nullopt;
  std::vector<FieldView> fields = {};
};

LokiQuery read(std::string_view logql) {
  auto query = read_logql(logql);
  EXPECT_TRUE(query) << logql << ": " << query.error().message();
  return query ? *std::move(query) : LokiQuery();
}

// The row of a line as the query returns it. Nothing if it does not match.
std::optional<LokiRow> row_of(std::string_view logql, const Line& line) {
  const LokiQuery found = read(logql);
  const auto query = query::Query::parse(found.query);
  EXPECT_TRUE(query) << found.query;
  const ReadRecord record{
      .stream = "app",
      .stream_id = StreamId(1),
      .shard = ShardNumber(0),
      .offset = Offset(0),
      .key = std::nullopt,
      .value = Bytes(reinterpret_cast<const std::byte*>(line.text.data()), line.text.size()),
      .level = line.level,
      .fields = line.fields};
  if (!query || !query->matches(record)) return std::nullopt;
  LokiRow row{.line = std::string(line.text), .labels = LokiLabels(record)};
  return found.run_stages(row) ? std::optional(std::move(row)) : std::nullopt;
}
bool selects(std::string_view logql, const Line& line) { return row_of(logql, line).has_value(); }
// The line, and the labels that were found in it: text | a=1 b=2
std::string result(std::string_view logql, std::string_view line) {
  const auto row = row_of(logql, {.text = line});
  if (!row) return "none";
  std::string out = row->line + " |";
  for (const LokiLabel& label : row->labels.all()) {
    if (label.origin == LokiLabel::Origin::kParsed) out += ' ' + label.name + '=' + label.value;
  }
  return out;
}

const Line kError = {.text = "payment failed: 50% of [all]",
                     .level = Level::kError,
                     .fields = {{.name = "k8s.pod.name", .value = "web-1"},
                                {.name = "status", .value = "502"},
                                {.name = "took", .value = "1.5s"},
                                {.name = "size", .value = "1.2 KiB"},
                                {.name = "user", .value = "Ada*"}}};
const Line kPlain = {.text = "Started"};

// Each filter selects kError but not kPlain.
void only_the_error(const std::vector<std::string_view>& filters) {
  for (const std::string_view filter : filters) {
    const std::string logql = "{stream=\"app\"} " + std::string(filter);
    EXPECT_TRUE(selects(logql, kError)) << logql;
    EXPECT_FALSE(selects(logql, kPlain)) << logql;
  }
}
void both(const std::vector<std::string_view>& filters) {
  for (const std::string_view filter : filters) {
    const std::string logql = "{stream=\"app\"} " + std::string(filter);
    EXPECT_TRUE(selects(logql, kError)) << logql;
    EXPECT_TRUE(selects(logql, kPlain)) << logql;
  }
}

TEST(Logql, FiltersLines) {
  only_the_error({"|= \"failed\"", "|= `50% of [all]`", "!= \"Started\"", "|~ \"fail|refused\"",
                  "|~ `(?i)PAYMENT`", "!~ \"^Sta\"", "|= \"x\" or \"failed\"",
                  "!= \"x\" or \"Started\"", "|> \"payment <_>: <_> of <_>\"", "!> \"Sta<_>\"",
                  "|= \"pay\" |= \"fail\" != \"refused\" # a comment"});
  both({"", "|= \"\"", "|= ``", "!= \"started\"", "!~ \"PAYMENT|started\"", "!> \"tarted\""});
}

// What OpenTelemetry sends has the type of an exception and the ids in fields.
TEST(Logql, FiltersLinesByTheirFieldsToo) {
  only_the_error({"|= \"502\"", "|~ \"^web-\"", "|= \"failed\" |= \"Ada\""});
  both({"|> \"<_>\"", "!> \"502\"", "!= \"ada\""});
  EXPECT_FALSE(selects("{} != \"502\"", kError));
  EXPECT_FALSE(selects("{} !~ \"web-.\"", kError));
}

TEST(Logql, FiltersLabels) {
  only_the_error(
      {"| user=\"Ada*\"", "| user!=\"\"", "| user=~\"Ad.+\"", "| user=~\".+\"", "| status>=500",
       "| status=502", "| status == 502", "| status < 503 and user!=\"x\"",
       "| user=\"x\" or status>500", "| (user=\"x\" or status>500), status!=500",
       // Labels have no dots.
       "| k8s_pod_name=\"web-1\"", "| k8s_pod_name=~\"web-.\"", "| k8s.pod.name=\"web-1\"",
       "| json | logfmt | drop __error__, __error_details__ | status=\"502\"",
       "| user_extracted=\"Ada*\"", "| status!=500", "| status==502 or stream=\"x\"",
       "| line_format \"{{.user}}\" |= \"Ada\"", "| took>1s", "| took<=1500ms and size>1KiB"});
  both({"| user!=\"ada*\"", "| user!~\"Ad\"", "| user=~\".*\"", "| nobody=\"\"", "| nobody=~\"x?\"",
        "| __error__=\"\"", "| drop a, b=\"c\" | keep d", "| decolorize"});
}

TEST(Logql, FindsFieldsInTheLine) {
  EXPECT_TRUE(selects("{} | json | user_id=\"7\"", {.text = R"({"user":{"id":7}})"}));
  EXPECT_TRUE(selects("{} | logfmt | user=\"ada\"", {.text = "level=info user=ada"}));
  EXPECT_TRUE(selects("{} | logfmt | msg=\"a b\"", {.text = "msg=\"a b\" n=1"}));
  EXPECT_FALSE(selects("{} | logfmt | user=\"ada\"", {.text = "user=ada2"}));
  EXPECT_FALSE(selects("{} | user=\"ada\"", {.text = "user=ada"}));
}

// The cases of https://grafana.com/docs/loki/latest/query/log_queries/, one stage after the other.
TEST(Logql, FindsLabelsInTheLine) {
  constexpr std::string_view kJson =
      R"({"status":500,"user":{"id":"7","roles":["a","b"]},"path":"/pay","none":null})";
  EXPECT_EQ(result("{} | json", kJson), std::string(kJson) + " | status=500 user_id=7 path=/pay");
  EXPECT_EQ(
      result(R"({} | json role="user.roles[1]", id="user[\"id\"]", status | drop status)", kJson),
      std::string(kJson) + " | role=b id=7");
  EXPECT_EQ(result("{} | json", "no json"), "no json | __error__=JSONParserErr");
  EXPECT_EQ(result("{} | json | __error__=\"\"", "no json"), "none");
  constexpr std::string_view kLogfmt = R"(level=error status=502 msg="a \"b\"" empty= flag x.y=1)";
  EXPECT_EQ(result("{} | logfmt", kLogfmt),
            std::string(kLogfmt) + R"( | level=error status=502 msg=a "b" x_y=1)");
  EXPECT_EQ(result("{} | logfmt code=\"status\", msg", kLogfmt),
            std::string(kLogfmt) + R"( | code=502 msg=a "b")");
  constexpr std::string_view kAccess = R"(10.0.0.1 - - "GET /cart HTTP/1.1" 404 12)";
  EXPECT_EQ(result(R"({} | pattern "<ip> - - \"<method> <path> <_>\" <status> <size>")", kAccess),
            std::string(kAccess) + " | ip=10.0.0.1 method=GET path=/cart status=404 size=12");
  EXPECT_EQ(result("{} | regexp `\"(?P<method>\\w+) (?P<path>\\S+)`", kAccess),
            std::string(kAccess) + " | method=GET path=/cart");
  EXPECT_EQ(result("{} | unpack", R"({"_entry":"started","pod":"web-1"})"), "started | pod=web-1");
}

TEST(Logql, ChangesLinesAndLabels) {
  EXPECT_EQ(result("{} | logfmt | line_format \"{{.a}}-{{ .b }} {{__line__}}\"", "a=1 b=2"),
            "1-2 a=1 b=2 | a=1 b=2");
  EXPECT_EQ(result("{} | logfmt | label_format c=a, d=\"{{.b}}!\"", "a=1 b=2"),
            "a=1 b=2 | b=2 c=1 d=2!");
  EXPECT_EQ(result("{} | logfmt | keep b", "a=1 b=2"), "a=1 b=2 | b=2");
  EXPECT_EQ(result("{} | logfmt | drop a, b=\"3\"", "a=1 b=2"), "a=1 b=2 | b=2");
  EXPECT_EQ(result("{} | decolorize |= \"red\"", "\x1b[31mred\x1b[0m"), "red |");
  // The label of the stream is never replaced.
  EXPECT_EQ(result("{} | logfmt", "stream=stdout"), "stream=stdout | stream_extracted=stdout");
}

TEST(Logql, TemplatesCannotMultiplyALineWithoutEnd) {
  std::string query = "{} | label_format a=\"0123456789\"";
  for (int i = 0; i < 23; ++i) query += " | label_format a=\"{{.a}}{{.a}}\"";
  EXPECT_EQ(result(query + " | drop a", "line"), "line | __error__=TemplateFormatErr");
}

// Labels that a client of Loki sent are fields of the record.
TEST(Logql, WhatIsFoundInTheLineReplacesNoField) {
  const std::vector<FieldView> labels = {{.name = "app", .value = "shop"}};
  const auto inner = [&](std::string_view text) {
    return Line{.text = text, .level = Level::kError, .fields = labels};
  };
  for (const auto& [stage, text] : std::vector<std::pair<std::string, std::string_view>>{
           {"json", R"({"app":"inner","level":"ERR"})"},
           {"json app=\"app\", level=\"level\"", R"({"app":"inner","level":"ERR"})"},
           {"logfmt", "app=inner level=ERR"},
           {"pattern \"app=<app> level=<level>\"", "app=inner level=ERR"},
           {"regexp \"app=(?P<app>.*) level=(?P<level>.*)\"", "app=inner level=ERR"},
           {"unpack", R"({"app":"inner","level":"ERR"})"}}) {
    const std::string logql = "{} | " + stage;
    EXPECT_TRUE(selects(logql + " | app=\"shop\"", inner(text))) << stage;
    EXPECT_TRUE(selects(logql + " | app_extracted=\"inner\"", inner(text))) << stage;
    std::string again = logql;
    again.append(" | ").append(stage).append(" | app_extracted_extracted=\"\"");
    EXPECT_TRUE(selects(again, inner(text))) << stage;
    EXPECT_TRUE(selects(logql + " | level=\"ERR\"", inner(text))) << stage;
    EXPECT_TRUE(selects(logql + " | label_format app=app_extracted | app=\"inner\"", inner(text)))
        << stage;
  }
}

TEST(Logql, ComparesNumbersThatItFinds) {
  for (const std::string_view line :
       {"status=500 took=1.5s size=2MB", R"({"status":500,"took":"1.5s","size":"2MB"})"}) {
    const std::string parsed = line.starts_with('{') ? "{} | json " : "{} | logfmt ";
    for (const std::string_view filter :
         {"| status>=500", "| status=500", "| status==500", "| status<501", "| status=\"500\"",
          "| status!=404", "| status=~\"5..\"", "| took>1s", "| took<=1500ms", "| size>1.9MB",
          "| status>400 and (took>1m or size=2MB)", "| status>=500 | took<1h"}) {
      EXPECT_TRUE(selects(parsed + std::string(filter), {.text = line})) << filter;
    }
    for (const std::string_view filter :
         {"| status>500", "| status!=500", "| status!~\"5..\"", "| took>2s", "| size>2MB",
          "| other>0", "| other!=0", "| other<1"}) {
      EXPECT_FALSE(selects(parsed + std::string(filter), {.text = line})) << filter;
    }
  }
}

TEST(Logql, KnowsTheLevel) {
  only_the_error({"| level=\"error\"", "| level=\"err\"", "| level=\"ERROR\"", "| level!=\"\"",
                  "| level=~\"error|critical\"", "| detected_level=\"error\"", "| level=~\".+\"",
                  "| detected_level!=\"unknown\"", "| level!~\"\""});
  both({"| level=~\"error|\"", "| detected_level=~\".+\"", "| level!=\"info\"",
        "| detected_level=~\"error|unknown\"", "| detected_level!=\"\""});
  EXPECT_TRUE(selects("{level=\"warn\"}", {.text = "", .level = static_cast<Level>(14)}));
  EXPECT_FALSE(selects("{level=\"gelb\"}", kError));
  EXPECT_FALSE(selects("{level=\"gelb\"}", kPlain));
}

TEST(Logql, ChoosesStreams) {
  using Names = std::vector<std::string>;
  EXPECT_EQ(read("{stream=\"app\"}").streams, Names{"app"});
  EXPECT_EQ(read("{stream=~\"(app|web-.*)\"}").streams, (Names{"app", "web-*"}));
  EXPECT_EQ(read(R"({stream=~"a\\.b|c."})").streams, (Names{"a.b", "c?"}));
  EXPECT_EQ(read("{host=\"a\"}").streams, Names{});
  EXPECT_EQ(read("{stream=~\"a(b|c)\"}").streams, Names{});

  const LokiQuery query = read("{stream=~\".+\", stream!=\"app\"} | stream!~\"web.*\"");
  EXPECT_EQ(query.streams, Names{"*"});
  EXPECT_EQ(query.query, "");
  EXPECT_TRUE(query.selects("apple"));
  EXPECT_FALSE(query.selects("app"));
  EXPECT_FALSE(query.selects("web1"));
}

// Agents of Kubernetes and Docker send {namespace="shop",stream="stderr"}.
TEST(Logql, AStreamThatDoesNotExistIsAField) {
  const std::vector<std::string> existing = {"app", "web"};
  // Whether a line is selected: one of stderr, one of stdout, one without the field.
  const auto selected = [&](std::string_view logql) {
    LokiQuery query = read(logql);
    query.look_into_fields(existing);
    std::string out;
    for (const std::string_view output : {"stderr", "stdout", ""}) {
      LokiRow row;
      row.labels.set("stream_extracted", std::string(output));
      out += query.selects("app") && query.run_stages(row) ? '1' : '0';
    }
    return out;
  };
  EXPECT_EQ(selected(R"({stream="stderr"})"), "100");
  EXPECT_EQ(selected(R"({namespace="shop",stream="stderr"})"), "100");
  EXPECT_EQ(selected(R"({stream=~"stderr|stdout"})"), "110");
  EXPECT_EQ(selected(R"({stream!="stderr"})"), "011");
  EXPECT_EQ(selected(R"({stream!~"std.*"})"), "001");
  EXPECT_EQ(selected(R"({stream="app"} | stream="stderr")"), "100");
  // What names a stream, or any, means the stream.
  EXPECT_EQ(selected(R"({stream="app"})"), "111");
  EXPECT_EQ(selected(R"({stream="web"})"), "000");
  EXPECT_EQ(selected(R"({stream=~"app|stderr"})"), "111");
  EXPECT_EQ(selected(R"({stream!=""})"), "111");
  EXPECT_EQ(selected(R"({stream=~".+"})"), "111");
  // The stream may be created while its records are followed.
  LokiQuery query = read(R"({stream="new"})");
  query.look_into_fields(existing);
  LokiRow row;
  row.labels.set("stream", "new");
  EXPECT_TRUE(query.selects("new") && query.streams.empty() && query.run_stages(row));
}

TEST(Logql, ReadsMetrics) {
  // Grafana's histogram above the lines.
  const auto volume = read(
      "sum by (level, detected_level) (count_over_time({stream=\"app\"} |= \"failed\" | drop "
      "__error__ [1m30s]))");
  ASSERT_TRUE(volume.metric);
  EXPECT_EQ(volume.metric->function, LokiMetric::Function::kCount);
  EXPECT_EQ(volume.metric->range, std::chrono::seconds(90));
  EXPECT_EQ(volume.metric->by->labels, (std::vector<std::string>{"level", "detected_level"}));
  EXPECT_EQ(volume.streams, std::vector<std::string>{"app"});

  const auto rate = read("rate({stream=\"app\"}[500ms] |= \"x\")");
  ASSERT_TRUE(rate.metric);
  EXPECT_EQ(rate.metric->function, LokiMetric::Function::kRate);
  EXPECT_EQ(rate.metric->range, std::chrono::milliseconds(500));
  EXPECT_FALSE(rate.metric->by);

  EXPECT_EQ(read("sum(count_over_time({a=\"b\"}[1d])) by (host)").metric->by->labels,
            std::vector<std::string>{"host"});
  EXPECT_TRUE(read("sum(rate({a=\"b\"}[1d]))").metric->by->labels.empty());
  EXPECT_TRUE(read("sum without (host) (rate({a=\"b\"}[1d]))").metric->by->without);
  const auto top = read("topk(3, sum by (path) (bytes_rate({a=\"b\"} | json [1m])))");
  ASSERT_EQ(top.metric->aggregations.size(), 1U);
  EXPECT_EQ(top.metric->aggregations[0].kind, LokiAggregation::Kind::kTop);
  EXPECT_EQ(top.metric->aggregations[0].series_max, 3U);
  const auto slowest =
      read("max_over_time({} | json | unwrap duration(took) | path=\"/\" [1m]) by (path)");
  EXPECT_EQ(slowest.metric->function, LokiMetric::Function::kMax);
  EXPECT_EQ(slowest.metric->unwrap, "took");
  EXPECT_EQ(slowest.metric->unit, LogqlUnit::kSeconds);
  EXPECT_FALSE(read("{a=\"b\"}").metric);
}

TEST(Logql, AnswersGrafanasTest) {
  EXPECT_EQ(read("vector(1)+vector(1)").constant, 2);
  EXPECT_EQ(read("vector(1.5)").constant, 1.5);
  EXPECT_FALSE(read("{a=\"b\"}").constant);
}

TEST(Logql, RefusesTheRest) {
  for (const std::string_view logql : {"",
                                       "{",
                                       "{a}",
                                       "{a=\"b\"",
                                       "{a=\"b\"} |= x",
                                       "{a=~\"(\"}",
                                       "{stream=~\"(\"}",
                                       "{} |~ \"(\"",
                                       "{} | line_format \"{{.a | upper}}\"",
                                       "{} | label_format a",
                                       "{} | json a=\"[\"",
                                       "{} | pattern \"no name\"",
                                       "{} | pattern \"<a><b>\"",
                                       "{} | regexp \"(a)\"",
                                       "{} | unwrap a",
                                       "{} | addr = ip(\"10.0.0.0/8\")",
                                       "{} | duration > 10q",
                                       "{} | a > \"b\"",
                                       "{} x",
                                       "{} |= \"open",
                                       "{} [5m",
                                       "count_over_time({a=\"b\"})",
                                       "count_over_time({a=\"b\"}[0s])",
                                       "count_over_time({a=\"b\"}[5x])",
                                       "topk(rate({}[1m]))",
                                       "sum_over_time({}[1m])",
                                       "count_over_time({} | unwrap a [1m])",
                                       "quantile_over_time(0.9, {} | unwrap a [1m])",
                                       "absent_over_time({}[1m])",
                                       "count_over_time({}[1m] offset 1h)",
                                       "stddev(rate({}[1m]))",
                                       "label_replace(rate({}[1m]), \"a\", \"b\", \"c\", \"d\")",
                                       "sum(rate({}[1m])) / sum(rate({}[1m]))",
                                       "vector(x)",
                                       "vector(1)+"}) {
    const auto query = read_logql(logql);
    ASSERT_FALSE(query) << logql;
    EXPECT_EQ(query.error().code(), Errc::kInvalidArgument);
  }
  EXPECT_FALSE(read_logql("{} | " + std::string(1000, '(') + "a=\"b\""));
  EXPECT_EQ(read_logql("{} | duration > 10q").error().message(),
            "LogQL, at the end: a text in quotes, a number, a duration or a size comes here");
}

TEST(Logql, SaysThatResultsCannotBeCombined) {
  for (const std::string_view logql :
       {"sum(rate({}[1m])) / sum(rate({}[1m]))", "100 * sum(rate({}[1m]))",
        "(sum(rate({}[1m])) / sum(rate({}[1m]))) * 100", "sum(rate({}[1m]) - rate({}[1m]))",
        "rate({}[1m]) > 5", "sum by (a) (rate({}[1m])) or vector(0)"}) {
    const auto query = read_logql(logql);
    ASSERT_FALSE(query) << logql;
    EXPECT_TRUE(query.error().message().contains("results cannot be combined or compared"))
        << logql << ": " << query.error().message();
  }
  EXPECT_TRUE(read("(sum(rate({}[1m])))").metric);
  EXPECT_FALSE(read_logql(std::string(1000, '(')));
}

}  // namespace
}  // namespace lignum::server::http
