// Tests LogQL log queries: selectors, filters, parsers, templates and syntax errors.

#include "net/logql/logql.h"

#include <gtest/gtest.h>

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/logql/labels.h"
#include "net/logql/stages.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/query/query.h"

namespace lignum::logql::logql_test {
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

// Returns the row that the query produces for a line, or nullopt if the line does not match.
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
// Returns the line and its extracted labels, as in "text | a=1 b=2".
std::string result(std::string_view logql, std::string_view line) {
  const auto row = row_of(logql, {.text = line});
  if (!row) return "none";
  std::string out = row->line + " |";
  for (const LokiLabel& label : row->labels.all()) {
    if (label.origin != LokiLabel::Origin::kParsed || label.name == kErrorDetailsLabel) continue;
    out += ' ' + label.name + '=' + label.value;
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

// Expects each filter to select kError but not kPlain.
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
  both({"", "|= \"\"", "|= ``", "!= \"started\"", "!~ \"PAYMENT|started\"", "!> \"Start\""});
}

TEST(Logql, LineFiltersSeeOnlyTheLine) {
  // Line filters are pushed down to the nodes, except after `line_format`, where the pipeline
  // applies them.
  for (const std::string before : {"{} ", "{} | line_format `{{__line__}}` "}) {
    const Line json = {.text = R"({"msg":"a\u0062c"})",
                       .fields = {{.name = "msg", .value = "field"}}};
    for (const auto& [text, line] :
         std::vector<std::pair<std::string, Line>>{{"502", kError},
                                                   {"web-1", kError},
                                                   {"PAYMENT", kError},
                                                   {"abc", json},
                                                   {"field", json},
                                                   {"red", {.text = "r\x1b[0med"}},
                                                   {"ärger", {.text = "Ärger"}}}) {
      for (const std::string_view symbol : {"|=", "|~", "!=", "!~"}) {
        std::string logql = before;
        logql.append(symbol).append("`").append(text).append("`");
        EXPECT_EQ(selects(logql, line), symbol.starts_with('!')) << logql;
      }
    }
    EXPECT_FALSE(selects(before + "|~ `^a`", json));
    EXPECT_TRUE(selects(before + R"(|= "\xff" or "x")", {.text = "a\xff"}));
    EXPECT_TRUE(selects(before + "|~ `^a.*b$`", {.text = "a\xff b"}));
    EXPECT_FALSE(selects(before + "!= ``", kPlain));
    EXPECT_FALSE(selects(before + "|> `Started<_>`", kPlain));
  }
}

TEST(Logql, SelectorsSeeOnlyTheFields) {
  for (const std::string_view text : {R"({"app":"shop","msg":"shop"})", "app=shop", "shop"}) {
    for (const std::string label : {"app", "msg", "message"}) {
      EXPECT_FALSE(selects('{' + label + R"(="shop"})", {.text = text})) << text;
      EXPECT_TRUE(selects('{' + label + R"(!="shop"})", {.text = text})) << text;
      EXPECT_TRUE(selects('{' + label + R"(=""})", {.text = text})) << text;
    }
  }
  const Line line = {.text = "",
                     .fields = {{.name = "a_b.c-d.e.f.g.h", .value = "1"},
                                {.name = "user", .value = R"({"id":7})"}}};
  EXPECT_TRUE(selects(R"({a_b_c_d_e_f_g_h="1"})", line));
  EXPECT_TRUE(selects(R"({user_id="7"})", line));
  EXPECT_FALSE(selects(R"({user_id="8"})", line));
}

TEST(Logql, FiltersBeforeFirstStageArePushedDown) {
  EXPECT_TRUE(
      read(R"({a="b", c!~"d"} |= "e" != "f" |~ "g" | h="i" | drop __error__)").stages.empty());
  EXPECT_TRUE(read(R"({} | json |= "e")").query.contains("_line"));
  EXPECT_EQ(read(R"({} | line_format "x" |= "e" | h="i")").query, "");
}

TEST(Logql, IdAfterAParserIsSoughtInTheText) {
  const std::string filter = R"(| trace_id="4bf92f3577b34da6")";
  for (const std::string before : {"{} | json ", R"({} | logfmt | a!="b" )"})
    EXPECT_EQ(read(before + filter).query, R"("4bf92f3577b34da6")") << before;
  for (const std::string& query :
       {"{} | json " + filter + R"( or a="b")", "{} | regexp `(?P<trace_id>.{16})` " + filter,
        R"({} | json | label_format trace_id="{{.a}}{{.b}}" )" + filter,
        std::string(R"({} | json | trace_id!="4bf92f3577b34da6")"),
        std::string(R"({} | json | method="POST")")}) {
    EXPECT_EQ(read(query).query, "") << query;
  }
  for (const std::string_view text :
       {R"({"trace":{"id":"4bf92f3577b34da6"}})", R"({"trace_id":"\u0034bf92f3577b34da6"} x)"})
    EXPECT_TRUE(selects("{} | json " + filter, {.text = text})) << text;
  EXPECT_EQ(read(R"({} | json trace_id="file_position" )" + filter).query, "");
  // With 64 patterns, the query has no space for the ID.
  std::string many = "{}";
  for (int i = 0; i < 64; ++i) many += R"( != "x")";
  EXPECT_FALSE(selects(many + " | json " + filter, {.text = "{}"}));
  EXPECT_FALSE(selects("{} | json " + filter, {.text = R"({"span_id":"4bf92f3577b34da6"})"}));
}

TEST(Logql, FiltersLabels) {
  only_the_error(
      {"| user=\"Ada*\"", "| user!=\"\"", "| user=~\"Ad.+\"", "| user=~\".+\"", "| status>=500",
       "| status=502", "| status == 502", "| status < 503 and user!=\"x\"",
       "| user=\"x\" or status>500", "| (user=\"x\" or status>500), status!=500",
       // Dots in field names become underscores in labels.
       "| k8s_pod_name=\"web-1\"", "| k8s_pod_name=~\"web-.\"", "| k8s.pod.name=\"web-1\"",
       "| json | logfmt | drop __error__, __error_details__ | status=\"502\"", "| status!=500",
       "| status==502 or stream=\"x\"", "| line_format \"{{.user}}\" |= \"Ada\"",
       "| status=502 user!=\"x\"", "| took>1s", "| took<=1500ms and size>1KiB"});
  both({"| user!=\"ada*\"", "| user!~\"Ad\"", "| user=~\".*\"", "| nobody=\"\"", "| nobody=~\"x?\"",
        "| __error__=\"\"", "| drop a, b=\"c\" | keep d", "| decolorize"});
}

TEST(Logql, FiltersOnParsedLabels) {
  EXPECT_TRUE(selects("{} | json | user_id=\"7\"", {.text = R"({"user":{"id":7}})"}));
  EXPECT_TRUE(selects("{} | logfmt | user=\"ada\"", {.text = "level=info user=ada"}));
  EXPECT_TRUE(selects("{} | logfmt | msg=\"a b\"", {.text = "msg=\"a b\" n=1"}));
  EXPECT_FALSE(selects("{} | logfmt | user=\"ada\"", {.text = "user=ada2"}));
  EXPECT_FALSE(selects("{} | user=\"ada\"", {.text = "user=ada"}));
}

// Covers each stage in https://grafana.com/docs/loki/latest/query/log_queries/.
TEST(Logql, ParsersExtractLabels) {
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

// Returns only the labels of result().
std::string labels(std::string_view pipeline, std::string_view line) {
  const std::string all = result("{} " + std::string(pipeline), line);
  return all == "none" ? all : all.substr(all.rfind(" |") + 2);
}

TEST(Logql, ParsersTreatMalformedLinesAsLokiDoes) {
  EXPECT_EQ(labels("| json", R"({"a":7,"b":"trunc)"), " a=7 __error__=JSONParserErr");
  EXPECT_EQ(labels("| json", R"({"a":1} trailing)"), " a=1");
  EXPECT_EQ(labels("| json", R"({"a":1.50,"a":2,"s p":"\ud83d\ude00"})"), " a=1.50 s_p=😀");
  EXPECT_EQ(labels(R"(| json x="n", y="n.l", z)", R"({"n":{"l":[1.50]}})"),
            R"( x={"l":[1.50]} y=[1.50] z=)");
  EXPECT_EQ(labels("| unpack", R"({"pod":"p"})"), "");
  EXPECT_EQ(labels("| logfmt", R"(a=1 a=2 c=d=e "x y" f=g =h i="open)"), " a=1 f=g");
  EXPECT_EQ(labels("| logfmt --strict", "a=1 c=d=e f=g"), " a=1 __error__=LogfmtParserErr");
  EXPECT_EQ(labels("| logfmt --keep-empty", "a= b"), " a= b=");
  EXPECT_EQ(labels("| regexp `(?<w>[A-Z]+)`", "x GET"), " w=GET");
  EXPECT_EQ(labels("| json | keep a", "text"), " __error__=JSONParserErr");
  EXPECT_EQ(labels("| json | drop __error__", "text"), "");
}

TEST(Logql, JsonBeyondTheDepthLimitIsAnError) {
  const auto nested = [](std::size_t depth) {
    std::string line;
    for (std::size_t i = 0; i < depth; ++i) line += R"({"a":)";
    return line + '1' + std::string(depth, '}');
  };
  EXPECT_TRUE(labels("| json", nested(100)).ends_with("a_a=1"));
  EXPECT_EQ(labels("| json", nested(101)), " __error__=JSONParserErr");
}

TEST(Logql, NonNumericValuePassesWithErrorLabel) {
  EXPECT_EQ(labels("| logfmt | a > 1", "a=x"), " a=x __error__=LabelFilterErr");
  EXPECT_EQ(labels("| logfmt | a > 1 | __error__=\"\"", "a=x"), "none");
  EXPECT_EQ(labels("| logfmt | a > 1s", "a=1d"), " a=1d __error__=LabelFilterErr");
  EXPECT_EQ(labels("| logfmt | a == 0.3s and b == 3K and c == 5e0", "a=300ms b=3,000 c=+5"),
            " a=300ms b=3,000 c=+5");
  // The same holds for a field, whose filter is first evaluated on the nodes.
  EXPECT_TRUE(selects("{} | user > 1", kError));
  EXPECT_FALSE(selects("{} | user > 1 | __error__=\"\"", kError));
  for (const std::string_view filter :
       {"> 502", ">= 502.5", "< 502", "<= 501", "= 501", "!= 502"}) {
    EXPECT_FALSE(selects("{} | status " + std::string(filter), kError)) << filter;
  }
  only_the_error({"| status > 501.9", "| status >= 502", "| status <= 502", "| status > -1e-3"});
}

TEST(Logql, CommaBindsLooserThanOr) {
  EXPECT_FALSE(selects(R"({} | logfmt | a="1", b="1" or a="2")", {.text = "a=2"}));
  EXPECT_TRUE(selects(R"({} | logfmt | a="1" AND b="1" OR a="2")", {.text = "a=2"}));
}

TEST(Logql, IpFilterMatchesAddressesAndRanges) {
  const Line line = {.text = "12:30:01 from=10.1.2.3:80 to=2001:db8::7"};
  for (const std::string_view range :
       {"10.1.2.3", "10.0.0.0/8", "10.1.2.3-10.1.2.4", "2001:db8::/32", "0.0.0.0/0"}) {
    EXPECT_TRUE(selects("{} |= ip(`" + std::string(range) + "`)", line)) << range;
  }
  for (const std::string_view range : {"10.1.2.30", "10.1.2.0/31", "0.1.2.3", "2001:db9::/32"}) {
    EXPECT_TRUE(selects("{} != ip(`" + std::string(range) + "`)", line)) << range;
  }
  EXPECT_TRUE(selects("{} | logfmt | from = ip(`10.0.0.0/8`) | to != ip(`10.0.0.0/8`)", line));
  EXPECT_FALSE(selects("{} | logfmt | other != ip(`10.0.0.0/8`)", line));
}

TEST(Logql, TemplatesHaveFunctionsAndConditions) {
  for (const auto& [format, wanted] : std::vector<std::pair<std::string, std::string>>{
           {"{{ .b | upper }} {{ lower .b | trunc -2 }} {{ alignRight 5 .b }}", "ÄRGER er Ärger"},
           {R"({{ upper "Straße" }} {{ lower "ΣΑΣ" }})", "STRAßE σασ"},
           {R"({{ if eq .a "1" }}x{{ else if gt (int .a) 1 -}} y {{- else }}z{{ end }})", "y"},
           {R"({{ .none | default "-" }}{{/* }} */}}{{ or .none .a }})", "-2"},
           {"{{ add .a 1 2 }} {{ divf .a 3 }} {{ addf 0.1 0.2 }}", "5 0.6666666666666667 0.3"},
           {R"({{ printf "%-3s|%05d|%.2f" .a -42 (duration .t) }})", "2  |-0042|1.50"},
           {R"x({{ regexReplaceAll "(\\d)\\." .t "${1}," }} {{ replace "s" "" .t }})x",
            "1,5s 1.5"}}) {
    const auto row =
        row_of("{} | logfmt | line_format `" + format + '`', {.text = "a=2 b=Ärger t=1.5s"});
    EXPECT_EQ(row.value_or(LokiRow()).line, wanted) << format;
  }
  for (const std::string_view failing : {"div 1 0", "gt .a 1", "repeat 5000000 \"x\""}) {
    EXPECT_EQ(result("{} | line_format `{{" + std::string(failing) + "}}`", "line"),
              "line | __error__=TemplateFormatErr");
  }
  EXPECT_EQ(labels(R"(| logfmt | label_format a="x", b="{{.a}}", c=none)", "a=1 c=3"),
            " a=x c=3 b=1");
}

TEST(Logql, StagesRewriteLinesAndLabels) {
  EXPECT_EQ(result("{} | logfmt | line_format \"{{.a}}-{{ .b }} {{__line__}}\"", "a=1 b=2"),
            "1-2 a=1 b=2 | a=1 b=2");
  EXPECT_EQ(result("{} | logfmt | label_format c=a, d=\"{{.b}}!\"", "a=1 b=2"),
            "a=1 b=2 | b=2 c=1 d=2!");
  EXPECT_EQ(result("{} | logfmt | keep b", "a=1 b=2"), "a=1 b=2 | b=2");
  EXPECT_EQ(result("{} | logfmt | drop a, b=\"3\"", "a=1 b=2"), "a=1 b=2 | b=2");
  EXPECT_EQ(result("{} | decolorize |= \"red\"", "\x1b[31mred\x1b[0m"), "red |");
  EXPECT_EQ(result("{} | logfmt", "stream=stdout"), "stream=stdout | stream_extracted=stdout");
}

TEST(Logql, TemplateGrowthIsBounded) {
  std::string query = "{} | label_format a=\"0123456789\"";
  for (int i = 0; i < 23; ++i) query += " | label_format a=\"{{.a}}{{.a}}\"";
  EXPECT_EQ(result(query + " | drop a", "line"), "line | __error__=TemplateFormatErr");
}

// Labels sent by a Loki client are stored as fields of the record.
TEST(Logql, ParsedLabelsDoNotOverwriteFields) {
  const std::vector<FieldView> fields = {{.name = "app", .value = "shop"}};
  const auto inner = [&](std::string_view text) {
    return Line{.text = text, .level = Level::kError, .fields = fields};
  };
  for (const auto& [stage, text] : std::vector<std::pair<std::string, std::string_view>>{
           {"json", R"({"app":"inner","level":"ERR"})"},
           {"json app=\"app\", level=\"level\"", R"({"app":"inner","level":"ERR"})"},
           {"logfmt", "app=inner level=ERR"},
           {"pattern \"app=<app> level=<level>\"", "app=inner level=ERR"},
           {"regexp \"app=(?P<app>.*) level=(?P<level>.*)\"", "app=inner level=ERR"},
           {"unpack", R"({"_entry":"","app":"inner","level":"ERR"})"}}) {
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

TEST(Logql, ComparesParsedNumbers) {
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

TEST(Logql, FiltersByLevel) {
  only_the_error({"| level=\"error\"", "| level=\"err\"", "| level=\"ERROR\"", "| level!=\"\"",
                  "| level=~\"error|critical\"", "| detected_level=\"error\"", "| level=~\".+\"",
                  "| detected_level!=\"unknown\"", "| level!~\"\"", "| json | level=\"ERROR\""});
  both({"| level=~\"error|\"", "| detected_level=~\".+\"", "| level!=\"info\"",
        "| detected_level=~\"error|unknown\"", "| detected_level!=\"\""});
  EXPECT_TRUE(selects("{level=\"warn\"}", {.text = "", .level = static_cast<Level>(14)}));
  EXPECT_FALSE(selects("{level=\"gelb\"}", kError));
  EXPECT_FALSE(selects("{level=\"gelb\"}", kPlain));
}

TEST(Logql, SelectorChoosesStreams) {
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

// Kubernetes and Docker agents send {namespace="shop",stream="stderr"}.
TEST(Logql, UnknownStreamNameFallsBackToField) {
  const std::vector<std::string> existing = {"app", "web"};
  // Returns one digit per line, 1 if it is selected: a line from stderr, one from stdout, and one
  // without the field.
  const auto selected = [&](std::string_view logql) {
    LokiQuery query = read(logql);
    query.fall_back_to_fields(existing);
    std::string out;
    for (const std::string_view output : {"stderr", "stdout", ""}) {
      LokiRow row;
      row.labels.set("stream", std::string(output));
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
  EXPECT_EQ(selected(R"({stream=~"web|stderr"})"), "100");
  // A matcher that names an existing stream, or matches any value, refers to the stream.
  EXPECT_EQ(selected(R"({stream="app"})"), "111");
  EXPECT_EQ(selected(R"({stream="web"})"), "000");
  EXPECT_EQ(selected(R"({stream=~"app|web"})"), "111");
  EXPECT_EQ(selected(R"({stream!=""})"), "111");
  EXPECT_EQ(selected(R"({stream=~".+"})"), "111");
  // The stream may be created while a tail is running.
  LokiQuery query = read(R"({stream="new"})");
  query.fall_back_to_fields(existing);
  LokiRow row;
  row.labels.set("stream", "new");
  EXPECT_TRUE(query.selects("new") && query.streams.empty() && query.run_stages(row));
}

TEST(Logql, OnlyEqualityInASelectorRequiresAStream) {
  const std::vector<std::string> readable = {"app", "web"};
  for (const char* const logql :
       {R"({stream="app"})", R"({stream="stderr"})", R"({stream=""})", R"({stream!="db"})",
        R"({stream=~"db"})", R"({} | stream="db")", R"({stream="app"} | stream="db")"}) {
    EXPECT_TRUE(read(logql).check_streams(readable, "you")) << logql;
  }
  for (const char* const logql : {R"({a="b", stream="db"})", R"({stream=~".+", stream=="db"})",
                                  R"(rate({stream="app"}[1m]) / sum(rate({stream="db"}[1m])))"}) {
    EXPECT_FALSE(read(logql).check_streams(readable, "you")) << logql;
  }
}

TEST(Logql, RejectsInvalidQueriesWithSpecificErrors) {
  std::string many_filters = "{}";
  for (int i = 0; i < 65; ++i) many_filters += " != `a`";
  std::string many_operands = "vector(1)";
  for (int i = 0; i < 256; ++i) many_operands += "+1";
  for (const auto& [logql, reason] : std::vector<std::pair<std::string, std::string_view>>{
           {"", "expected a number or a function"},
           {"{", "expected a label"},
           {"{a}", "a comparison"},
           {"{a>5}", "only =, !=, =~ or !~"},
           {"{a=`b`", "'}'"},
           {"{} |= x", "expected a quoted string"},
           {"{} |= \"open", "expected a quoted string"},
           {R"({} |~ "\d+")", "invalid escape"},
           {"{a=~`(`}", "regular expression"},
           {"{stream=~`(`}", "regular expression"},
           {"{} |~ `(`", "regular expression"},
           {"{} |> `<a> b`", "no named captures"},
           {"{} |~ ip(`::1`)", "ip() must follow"},
           {"{} | a = ip(`10.0.0.0/33`)", "ip() takes"},
           {"{} | distinct a", "'distinct' is not a stage"},
           {"{} | logfmt --fast", "only the flags"},
           {"{} | json a=`[`", "not a path"},
           {"{} | json a,", "expected a label"},
           {"{} | pattern `no name`", "needs a name"},
           {"{} | pattern `<a><b>`", "text between"},
           {"{} | pattern `<a> <a>`", "twice"},
           {"{} | regexp `(a)`", "distinct names"},
           {"{} | line_format `{{.a | fromJson}}`", "'fromJson' is not supported"},
           {"{} | line_format `{{range .a}}{{end}}`", "'range' is not supported"},
           {"{} | line_format `{{$a := 1}}`", "variables"},
           {"{} | line_format `{{printf \"%x\" 1}}`", "printf supports only"},
           {"{} | line_format `{{if .a}}`", "no 'end'"},
           {"{} | line_format `{{trunc 1}}`", "takes 2 arguments"},
           {"{} | label_format a", "expected a label"},
           {"{} | label_format a=b, a=c", "twice"},
           {"{} | unwrap a", "belong to a function"},
           {"{} | took > 10q", "a duration or a size"},
           {"{} | a > `b`", "only numbers"},
           {"{} x", "not supported here"},
           {"count_over_time({})", "expected a range, such as"},
           {"count_over_time({}[0s])", "from 1ms to 100y"},
           {"count_over_time({}[101y])", "from 1ms to 100y"},
           {"count_over_time({}[1m][1m])", "')'"},
           {"count_over_time({}[1m] offset 5)", "offset 1h"},
           {"sum(count_over_time({}[1h]) offset 1h)", "must directly follow the range"},
           {"rate({}[1h] |= `a` offset 1h)", "must directly follow the range"},
           {"rate({}[1h]) offset 1h", "must directly follow the range"},
           {"count_over_time({} | unwrap a [1m])", "takes no '| unwrap"},
           {"sum_over_time({}[1m])", "needs '| unwrap"},
           {"sum_over_time({} | unwrap a | json [1m])", "only label filters"},
           {"quantile_over_time({} | unwrap a [1m])", "expected a number as the first argument"},
           {"absent_over_time({}[1m]) by (a)", "takes no grouping"},
           {"topk(1.5, rate({}[1m]))", "a positive integer"},
           {"sort by (a) (rate({}[1m]))", "takes no grouping"},
           {"sum(1)", "needs series"},
           {"vector(1) or 0", "series on both sides"},
           {"vector(x)", "a number"},
           {"vector(1)+", "expected a number or a function"},
           {"abs(vector(1))", "'abs' is not supported"},
           {many_filters, "at most 64"},
           {many_operands, "at most 256 operands"},
           {std::string(1000, '('), "at most 64 deep"},
           {"{} | " + std::string(1000, '('), "nested at most 64 levels deep"},
           {"{} |= `" + std::string(16 << 10, 'a') + '`', "limited to 16384 bytes"}}) {
    const auto query = read_logql(logql);
    ASSERT_FALSE(query) << logql;
    EXPECT_EQ(query.error().code(), Errc::kInvalidArgument);
    EXPECT_TRUE(query.error().message().contains(reason))
        << logql << ": " << query.error().message();
  }
}

TEST(Logql, ErrorReportsPosition) {
  EXPECT_EQ(read_logql("{} | duration > 10q").error().message(),
            "LogQL, at the end: expected a quoted string, a number, a duration or a size");
}

}  // namespace
}  // namespace lignum::logql::logql_test
