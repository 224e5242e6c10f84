// Tests which fields a record has: those of line formats, labels of members, units and sources.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/wire/query_marker.h"
#include "storage/format/decoded_record.h"
#include "storage/parse/line_format.h"
#include "storage/query/count_types.h"
#include "storage/query/matching.h"
#include "storage/query/prefilter.h"
#include "storage/query/query.h"
#include "storage/query/record_source.h"

namespace lignum::query::fields_test {
namespace {

ReadRecord shop_record(std::string_view message, const std::vector<FieldView>& fields = {}) {
  return {.stream = "shop", .value = std::as_bytes(std::span(message)), .fields = fields};
}

std::string listed_fields(std::string_view message, const std::vector<FieldView>& fields = {}) {
  std::string text;
  const auto add = [&](std::string_view name, std::string_view value) {
    text += fmt::format("{}={};", name, value);
  };
  each_scalar(shop_record(message, fields), add, add);
  return text;
}

bool selects(std::string_view text, const ReadRecord& record) {
  return Query::parse(text).value().matches(record);
}

TEST(LineFormats, AccessLogsHaveTheFieldsOfTheirVariant) {
  const std::string common =
      R"(2001:db8::1 - - [23/Nov/2026:10:00:00 +0000] "GET /a?b=1 HTTP/2.0" 502 5)";
  const std::string fields =
      "client_ip=2001:db8::1;method=GET;path=/a;query_string=b=1;protocol=HTTP/"
      "2.0;status=502;bytes=5;";
  EXPECT_EQ(listed_fields(common), fields);
  EXPECT_EQ(listed_fields("shop.example:443 " + common + "\r\n"), fields);
  EXPECT_EQ(listed_fields(common + R"( "http://r/" "a \"b\"" "10.0.0.1, 10.0.0.2")"),
            fields + R"(referer=http://r/;user_agent=a \"b\";forwarded_for=10.0.0.1, 10.0.0.2;)");
  EXPECT_EQ(listed_fields(common + R"( "-" "-" rt=0.5 status=1)"), fields + "rt=0.5;");
  EXPECT_EQ(
      listed_fields(common +
                    R"( "-" "-" 412 0.5 [cart-80] [] a:80, b:80 0, 5 0.1, 0.4 504, 502 5f0c)"),
      fields +
          "request_length=412;request_time=0.5;upstream_name=cart-80;upstream_addr=a:80, b:80;"
          "upstream_response_length=0, 5;upstream_response_time=0.1, 0.4;upstream_status=504, "
          "502;request_id=5f0c;");
  EXPECT_EQ(listed_fields(R"(::1 - Ada Byron [23/Nov/2026:10:00:00 +0000] "\x16\x03" 400 -)"),
            "client_ip=::1;user=Ada Byron;status=400;");
}

TEST(LineFormats, CefValuesEndAtTheNextKey) {
  const std::string event = R"(0|Ac\|me|Wall|1.0|100|Was blocked|7|)"
                            R"(src=::1 suser=CORP\\Ada Byron cs1=a\=b request=/?c=d )";
  const std::string fields =
      "device_vendor=Ac|me;device_product=Wall;device_version=1.0;event_class_id=100;"
      R"(name=Was blocked;severity=7;src=::1;suser=CORP\Ada Byron;cs1=a=b;request=/?c=d;)";
  EXPECT_EQ(listed_fields("CEF:" + event), fields);
  EXPECT_EQ(listed_fields("Nov 23 10:00:00 waf CEF: " + event), fields);
}

TEST(LineFormats, SpringBootHasThreadAndLoggerInEveryVersion) {
  for (const std::string_view header :
       {"2026-11-23 10:00:00.123  INFO 1 --- [  exec-1]",
        "2026-11-23 10:00:00.123 ERROR [shop,5f0c,77ab] 1 --- [exec-1]",
        "2026-11-23T10:00:00.123+01:00  WARN 1 --- [shop] [  exec-1]",
        "2026-11-23T10:00:00.123Z \x1b[32m INFO\x1b[0;39m 1 --- [shop] [exec-1] [      ]",
        "2026-11-23T10:00:00.123Z  INFO 1 --- [exec-1] [803b448a0489f840-3425f23b]"}) {
    EXPECT_EQ(listed_fields(fmt::format("{} o.a.C.[.[/]   : done : id=7\n\tat a", header)),
              "thread=exec-1;logger=o.a.C.[.[/];id=7;")
        << header;
  }
}

TEST(LineFormats, PostgresHasTheSessionIfItsPrefixDoes) {
  EXPECT_EQ(listed_fields("2026-11-23 10:00:00.123 UTC [42] a@b.c@shop STATEMENT:  WHERE user=7"),
            "pid=42;user=a@b.c;database=shop;");
  EXPECT_EQ(listed_fields("2026-11-23 10:00:00.123 +03 [42] LOG:  ready"), "pid=42;");
  EXPECT_EQ(listed_fields("2026-11-23 10:00:00 CET [42] [unknown]@[unknown] LOG:  hi"), "pid=42;");
}

TEST(LineFormats, SimilarLinesArePlainText) {
  for (const std::string_view line :
       {R"(10:00:00 ERROR cannot parse ::1 - - [23/Nov/2026] "GET / HTTP/1.1" 200 5)",
        R"(2026-11-23 10:00:00,123 - a - ERROR - x: ::1 - - [23/Nov/2026] "GET / HTTP/1.1" 200 5)",
        "2026-11-23 10:00:00 [42] WARN query failed: ERROR:  x",
        R"(copied the file [1 of 2] "a.txt" 200 5)", "CEF:0|Acme|Wall",
        R"(got " CEF:0|a|b|c|d|e|f|")", "2026-11-23 10:00:00 INFO 1 --- [main] no logger here : x",
        "2026-11-23 10:00:00 [42] ERROR: x"}) {
    EXPECT_EQ(listed_fields(line), "") << line;
  }
}

TEST(LineFormats, HeaderEndsBeforeTheText) {
  for (const std::string_view header :
       {"", "2026-11-23 10:00:00,123 INFO ", "10:00:00.123 [main] WARN  c.e.App - ",
        "2026-11-23 10:00:00,123 - app - ERROR - ", "[2026-11-23 10:00:00] [info] ",
        "2026-11-23 10:00:00.123  INFO 1 --- [main] c.e.App  : ",
        "2026-11-23 10:00:00 UTC [42] LOG:  "}) {
    EXPECT_EQ(storage::header_bytes(fmt::format("{}3 rows had an error", header)), header.size())
        << header;
  }
}

TEST(RecordFields, IndentedLinesHaveNoPairs) {
  EXPECT_EQ(listed_fields(" a=1\nTraceback\n    f(x, status=200, b=2)\r\n\tc=3\r\nError: d=4"),
            "a=1;d=4;");
}

TEST(RecordFields, StoredFieldHidesThatOfAFormat) {
  EXPECT_EQ(listed_fields("2026-11-23 10:00:00 UTC [42] LOG:  x", {{.name = "pid", .value = "7"}}),
            "pid=7;");
}

TEST(RecordFields, LabelIsTheFieldOrElseTheFirstMember) {
  const std::vector<FieldView> fields = {
      {.name = "a", .value = R"({"b":{"c":1.50},"d":"x","e/f":"\u00e9","g":[1],"h":null})"},
      {.name = "a.b", .value = R"({"c":2})"},
      {.name = "a_d", .value = "own"},
      {.name = "cut", .value = R"({"b":1,)"}};
  const ReadRecord record = shop_record("", fields);
  EXPECT_EQ(value_of("_label.a_b_c", record), "1.50");
  EXPECT_EQ(value_of("_label.a_d", record), "own");
  EXPECT_EQ(value_of("_label.a_e_f", record), "é");
  const FieldView tiny{.name = "a", .value = R"({"p":1e-100,"b":7})"};
  EXPECT_EQ(value_of("_label.a_b", {.fields = {&tiny, 1}}), "7");
  EXPECT_FALSE(selects("_label.a_b_c=2 OR _label.a_g:* OR _label.a_h:* OR _label.cut_b:*", record));
}

TEST(RecordFields, MemberCannotForgeTheTenant) {
  EXPECT_FALSE(selects("_label.__tenant_id__:*",
                       shop_record("", {{.name = "__tenant", .value = R"({"id__":"a"})"}})));
}

TEST(RecordFields, BoundWithUnitComparesValuesOfItsKind) {
  const ReadRecord record = shop_record("took=1m1.5s size=2MB n=2048");
  EXPECT_TRUE(selects("took>500ms took>=61500ms took<1d size<2MiB size>1.9mb n>=2KiB", record));
  EXPECT_FALSE(selects("took>61.5s OR took>1 OR n>1ms OR size>1s OR took>1B", record));
  EXPECT_TRUE(Query::parse("-took>1s")->needs_level_2());
  EXPECT_FALSE(Query::parse("took>1 took=1s log_stream=a")->needs_level_2());
}

TEST(RecordFields, StreamNameIsNotTakenFromTheRecordsText) {
  const ReadRecord record = shop_record("_stream=other");
  EXPECT_TRUE(selects("_stream=sh* -_stream=other", record));
  const Query query = Query::parse("_stream=shop").value();
  EXPECT_TRUE(query.needs_level_2());
  EXPECT_TRUE(Prefilter(query.root(), record.value).may_match(record.value));
}

TEST(RecordFields, OnlyArraysInFieldsAreGroupedByTheirFirstElement) {
  EXPECT_EQ(grouped_element("tags", R"(["a","b"])"), "a");
  EXPECT_EQ(grouped_element("tags", "[main]"), std::nullopt);
  EXPECT_EQ(grouped_element("msg", "[1]"), std::nullopt);
  EXPECT_EQ(grouped_element("_label.tags", "[1]"), std::nullopt);
}

TEST(RecordFields, SourceHasTheFileOnlyWithoutAContainer) {
  const auto source = [](const std::vector<FieldView>& fields) {
    std::string text;
    for (const SourceField& field : source_of(shop_record("service=db", fields)))
      text += fmt::format("{}={};", field.name, field.value);
    return text;
  };
  const FieldView file{.name = "file", .value = "0.log"};
  EXPECT_EQ(source({file, {.name = "host", .value = R"({"name":"web1"})"}}),
            "host.name=web1;file=0.log;");
  EXPECT_EQ(
      source({file, {.name = "kubernetes", .value = R"({"pod_name":"a","container_name":"b"})"}}),
      "kubernetes.pod_name=a;kubernetes.container_name=b;");
}

TEST(RecordFields, GuessedServiceNameDoesNotReplaceTheUnitAsSource) {
  const auto source = [](std::string_view service) {
    const std::vector<FieldView> fields = {{.name = "job", .value = "journal"},
                                           {.name = "unit", .value = "ssh"},
                                           {.name = "service_name", .value = service}};
    return source_of(shop_record("", fields)).at(0).value;
  };
  EXPECT_EQ(source("journal"), "ssh");
  EXPECT_EQ(source("unknown_service"), "ssh");
  EXPECT_EQ(source("shop"), "shop");
}

TEST(QueryMarker, HidesOnlySearchesByFieldsFromTheFirstVersion) {
  for (const std::string text : {"status>=500", "level:error -user:*", R"("_stream"="a")", "a !~ b",
                                 R"("_label.k8s_pod"="a")", "log-level=x", "_exists_:src"}) {
    const std::string sent = net::marked_query(text, std::nullopt);
    EXPECT_FALSE(Query::parse(sent).has_value()) << text;
    EXPECT_EQ(net::unmarked_query(sent), text);
  }
  for (const std::string text :
       {"", "timeout -~re", "(_time:>=@5) AND (-level:info)", R"("_label.app"="a" _line:~"b")"}) {
    EXPECT_EQ(net::marked_query(text, CountBy{.field = "_label.app"}), text);
    for (const CountBy& by :
         {CountBy{.field = "path"}, CountBy{.second_field = "_stream"}, CountBy{.of = "bytes"}}) {
      EXPECT_TRUE(net::marked_query(text, by).starts_with(net::kQueryMarker));
    }
  }
}

}  // namespace
}  // namespace lignum::query::fields_test
