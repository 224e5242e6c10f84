// Fails if a handler allocates memory that it has not charged to its request.
//
// This program counts what the HTTP workers and the node's own client allocate. For each hostile
// request, the peak must not exceed twice the peak of the memory pool plus 1 MiB.

#include <fmt/format.h>
#include <gtest/gtest.h>
#include <linux/prctl.h>
#include <stdlib.h>
#include <sys/prctl.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <ctime>
#include <memory>
#include <new>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/wire/resource_budget.h"
#include "server/access/access_table.h"
#include "server/app/app.h"
#include "server/http/request.h"
#include "server/http/routes.h"
#include "server/settings/options.h"
#include "storage/format/compression.h"
#include "storage/io/sleep.h"
#include "tests/server/http/bodies.h"
#include "tests/server/http/http_client.h"
#include "tests/support/temporary_directory.h"

namespace {

std::atomic<std::int64_t> live_bytes = 0;
std::atomic<std::int64_t> peak_bytes = 0;

// Precedes each block. A block may be freed by another thread.
struct alignas(std::max_align_t) BlockHeader {
  std::int64_t counted = 0;
};

bool serves_requests() {
  std::array<char, 16> name{};
  ::prctl(PR_GET_NAME, name.data());
  const std::string_view text(name.data());
  return text == "http-worker" || text == "lignum-client";
}

void* allocate(std::size_t bytes) noexcept {
  thread_local const bool kCounts = serves_requests();
  void* const block = std::malloc(sizeof(BlockHeader) + bytes);
  if (block == nullptr) return nullptr;
  auto* const header =
      new (block) BlockHeader{.counted = kCounts ? static_cast<std::int64_t>(bytes) : 0};
  const std::int64_t live = live_bytes += header->counted;
  for (std::int64_t peak = peak_bytes; live > peak;) peak_bytes.compare_exchange_weak(peak, live);
  return header + 1;
}

void release(void* memory) noexcept {
  if (memory == nullptr) return;
  BlockHeader* const header = static_cast<BlockHeader*>(memory) - 1;
  live_bytes -= header->counted;
  std::free(header);
}

}  // namespace

void* operator new(std::size_t bytes) {
  if (void* const memory = allocate(bytes)) return memory;
  throw std::bad_alloc();
}
void* operator new(std::size_t bytes, const std::nothrow_t& /*tag*/) noexcept {
  return allocate(bytes);
}
void operator delete(void* memory) noexcept { release(memory); }
void operator delete(void* memory, std::size_t /*bytes*/) noexcept { release(memory); }

namespace lignum::server::http {
namespace {

constexpr std::size_t kKiB = 1024;
constexpr std::size_t kMiB = kKiB * kKiB;
constexpr std::string_view kJsonType = "Content-Type: application/json\r\n";
constexpr std::string_view kProtobufType = "Content-Type: application/x-protobuf\r\n";
constexpr std::string_view kGzipped = "Content-Encoding: gzip\r\n";

std::string repeated(std::string_view text, std::size_t times) {
  std::string out;
  for (std::size_t i = 0; i < times; ++i) out += text;
  return out;
}

// Repeats `pattern` with 0, 1, ... in place of {0}.
std::string numbered(std::string_view pattern, std::size_t times) {
  std::string out;
  for (std::size_t i = 0; i < times; ++i) out += fmt::format(fmt::runtime(pattern), i);
  return out;
}

std::string compressed(Codec codec, std::string_view text) {
  const auto bytes = compress(codec, std::as_bytes(std::span(text))).value();
  return {reinterpret_cast<const char*>(bytes.data()), bytes.size()};
}

std::string escaped(std::string_view text) {
  std::string out;
  for (const char c : text) out += fmt::format("%{:02X}", static_cast<unsigned char>(c));
  return out;
}

struct Attack {
  std::string name;
  std::string target;
  // 413 if the request cannot fit. Any other status shows that it was not refused by mistake.
  int status = 200;
  std::string body = {};
  std::string head = {};
  std::string method = body.empty() ? "GET" : "POST";
};

Attack logql(std::string name, std::string_view query, int status = 200,
             std::string_view endpoint = "query_range?limit=5000&") {
  return {.name = std::move(name),
          .target = fmt::format("/loki/api/v1/{}query={}", endpoint, escaped(query)),
          .status = status};
}

// NOLINTBEGIN(modernize-use-designated-initializers): tables.
std::vector<Attack> appends() {
  const std::string records = "/v1/streams/sink/records";
  const std::string json(kJsonType);
  const std::string gzip(kGzipped);
  const std::string lines = compressed(Codec::kGzip, repeated("a\n", 70'000));
  return {
      {"a field in every record", records + "?field=f=" + repeated("x", 60'000), 413, lines, gzip},
      {"a key in every record", records + "?key=" + repeated("x", 60'000), 413, lines, gzip},
      {"short lines", records, 200, lines, gzip},
      {"empty lines", records, 413, compressed(Codec::kGzip, repeated("\n", 4 * kMiB)), gzip},
      {"a zstd bomb", records, 413, compressed(Codec::kZstd, std::string(60 * kMiB, 'x')),
       "Content-Encoding: zstd\r\n"},
      {"one long line", records, 200, compressed(Codec::kGzip, std::string(3 * kMiB, 'x')), gzip},
      {"many JSON items", records, 413, "[" + repeated("0,", kMiB) + "0]", json},
      {"a JSON list", records, 413, R"({"a":[)" + repeated("0,", kMiB) + "0]}", json},
      {"JSON members", records, 200, "{" + repeated(R"("":0,)", 50'000) + R"("":0})", json},
      {"logfmt pairs", records, 200, repeated("a= ", 100'000)},
      {"a producer", "/v1/producers", 200, " "},
      {"settings", "/v1/streams/other", 400, "[" + repeated("0,", 30'000) + "0]", json, "PUT"},
  };
}

std::vector<Attack> pushes() {
  const std::string loki = "/loki/api/v1/push";
  const std::string json(kJsonType);
  const std::string protobuf(kProtobufType);
  const auto resource = [](const std::string& value) {
    return field(1, field(1, field(1, "k") + field(2, value)));
  };
  const auto logs = [](const std::string& records) { return field(1, field(2, records)); };
  std::string corrupt = field(1, std::string(100 * kKiB, '\1'));
  for (int i = 0; i < 30; ++i) corrupt = field(5, field(1, corrupt) + "\xFF");
  const std::string stream = R"({"streams":[{"stream":{"app":"sink",)";
  return {
      {"a resource in every record", "/v1/logs", 413,
       field(1, resource(field(1, std::string(500'000, 'x'))) +
                    field(2, repeated(field(2, ""), 1000))),
       protobuf},
      {"empty log records", "/v1/logs", 200, logs(repeated(field(2, ""), 50'000)), protobuf},
      {"empty attributes", "/otlp/v1/logs", 413, logs(field(2, repeated(field(6, ""), kMiB))),
       protobuf},
      {"nested damaged values", "/v1/logs", 200, logs(field(2, field(5, corrupt))), protobuf},
      {"a JSON list", "/v1/logs", 413, R"({"a":[)" + repeated("0,", 2 * kMiB) + "0]}", json},
      {"many names", "/v1/logs", 400, "{" + numbered(R"("{0}":0,)", 100'000) + R"("":0})", json},
      {"a label in every line", loki, 413,
       stream + R"("k":")" + std::string(500'000, 'x') + R"("},"values":[)" +
           repeated(R"(["1",""],)", 1000) + R"(["1",""]]}]})",
       json},
      {"many lines", "/api/prom/push", 204,
       stream + R"("k":"v"},"values":[)" + numbered(R"(["1700000000000{0:06}","a"],)", 20'000) +
           R"(["1",""]]}]})",
       json},
      {"empty documents", "/es/_bulk", 413,
       repeated("{\"index\":{\"_index\":\"sink\"}}\n{}\n", 200'000)},
      {"refused items", "/es/sink/_bulk", 200, repeated("{\"delete\":{}}\n", 20'000)},
      {"a wide document", "/es/sink/_doc", 413, "{" + repeated(R"("":0,)", kMiB) + R"("":0})"},
      {"empty entries", loki, 413,
       compressed(Codec::kSnappy, field(1, repeated(field(2, ""), kMiB))), protobuf},
      {"JSON in a line", loki, 413,
       compressed(Codec::kSnappy,
                  field(1, field(2, field(2, R"({"a":[)" + repeated("0,", 2 * kMiB) + "0]}")))),
       protobuf},
  };
}

std::vector<Attack> native_reads() {
  const std::string patterns = escaped(numbered(R"(~"\\pL{{10}}{0}" )", 20));
  return {
      {"large records", "/v1/streams/large/records"},
      {"backwards", "/v1/streams/large/records?reverse"},
      {"by event time", "/v1/streams/distinct/records?order=event-time"},
      {"escaped records", "/v1/streams/binary/records"},
      {"the last records", "/v1/streams/distinct/records?last=1000000"},
      {"many shards", "/v1/streams/wide*/records"},
      {"many patterns", "/v1/streams/small/records?query=" + patterns},
      {"many values", "/v1/streams/distinct/counts?by=id"},
      {"long values", "/v1/streams/large/counts?by=blob&step=1s"},
      {"a name in every row", "/v1/streams/distinct/counts?by=id," + repeated("x", 10'000), 413},
      {"a hint", "/v1/streams/large/hint?query=a:b"},
      {"the list", "/v1/streams?counters"},
      {"a description", "/v1/streams/wide"},
      {"named streams", "/v1/streams?counters&only=" + repeated("wide,", 9) + "small"},
      {"the alerts", "/v1/alerts"},
      {"a large rule", "/v1/alerts/a", 413, "[" + repeated("0,", kMiB) + "0]", "", "PATCH"},
      {"a history", "/v1/alerts/a/history", 404},
      {"a back-test", "/v1/alerts/-/backtest", 200, R"({"streams":["small"],"query":"| top msg"})"},
      {"the receivers", "/v1/receivers"},
      {"a large restriction", "/v1/alerts/-/restriction", 413, repeated(" ", kMiB), "", "PUT"},
      {"a large allow list", "/v1/receivers/x/restriction", 413, repeated(" ", kMiB), "", "PUT"},
      {"the policies", "/v1/policies"},
      {"the searches", "/v1/searches"},
      {"the ingest_rules", "/v1/ingest_rules"},
      {"the markers", "/v1/markers"},
      {"the settings", "/v1/settings"},
      {"a large setting", "/v1/settings/x", 413, repeated(" ", kMiB), std::string(kJsonType),
       "PUT"},
      {"a missing stream", "/v1/streams/missing/undo", 404},
      {"a missing document", "/v1/policies/x", 404},
      {"a missing document", "/v1/searches/x", 404},
      {"a missing document", "/v1/ingest_rules/x", 404},
      {"a missing document", "/v1/markers/users/x", 404},
      {"a missing document", "/v1/markers/searches/x/x", 404},
      {"a large search", "/v1/searches/x/x", 413, repeated(" ", kMiB), std::string(kJsonType),
       "PUT"},
      {"the metrics from logs", "/metrics/logs"},
      {"the cluster", "/v1/cluster?resources"},
      {"the roles", "/v1/roles"},
      {"a large role", "/v1/roles/x", 413, repeated(" ", kMiB), std::string(kJsonType), "PATCH"},
      {"the users", "/v1/users"},
      {"many rules", "/v1/users", 400, R"({"permissions":[)" + repeated("{},", 80'000) + "{}]}",
       std::string(kJsonType)},
      {"a large user", "/v1/users/x", 413, repeated(" ", kMiB), std::string(kJsonType), "PATCH"},
      {"a large key", "/v1/users/x/keys", 413, repeated(" ", kMiB), std::string(kJsonType)},
      {"a key", "/v1/users/x/keys/x", 400, "", "", "DELETE"},
      {"the consumer groups", "/v1/consumers"},
      {"a consumer group", "/v1/consumers/x", 404},
      {"a cursor with many positions", "/v1/consumers/x/commit", 413,
       R"({"cursor":"v2:1:)" + repeated("0=0,", 500'000) + R"(0=0"})", std::string(kJsonType)},
      {"a seek", "/v1/consumers/x/seek", 200, R"({"stream":"wide","last":1,"dry_run":true})",
       std::string(kJsonType)},
      {"a cordon", "/v1/nodes/x/cordon", 400, "", "", "PUT"},
      {"a drain", "/v1/nodes/x/drain", 400, "", "", "PUT"},
      {"the metrics", "/metrics"},
  };
}

std::vector<Attack> pipelines() {
  const auto attack = [](std::string name, std::string_view stream, std::string_view query,
                         int status = 200) {
    return Attack{.name = std::move(name),
                  .target = fmt::format("/v1/streams/{}/records?query={}", stream, escaped(query)),
                  .status = status};
  };
  const std::string copies = numbered(R"(| extract "m=<a{0}>" )", 30);
  return {
      attack("many groups", "distinct", "| stats p99(id), count_uniq(id) by id | sort id"),
      attack("long groups", "large", "| top blob, msg"),
      attack("sorted records", "large", "| sort blob"),
      attack("a message in many keys", "large", "| sort " + repeated("msg, ", 20) + "msg"),
      attack("a long JSON path", "nested", "| json | json | stats count()"),
      attack("escaped cells", "binary", "| fields msg"),
      attack("patterns", "*", "| patterns"),
      attack("many expressions", "small", repeated(R"x(| regexp "(?P<a>\pL{10})" )x", 32)),
      attack("a message in many fields", "large", copies + "| stats count()"),
      attack("many large fields", "nested", repeated("| json ", 30) + "| stats count()", 413),
      attack("many filters", "small", repeated("| where " + repeated("~a ", 60), 30), 413),
  };
}

std::vector<Attack> loki_reads() {
  const std::string small = R"({stream="small"})";
  const std::string large = R"({stream="large"})";
  const std::string distinct = R"({stream="distinct"})";
  const std::string grown = small + R"( | label_format a="xxxxxxxxxxxxxxxx")" +
                            repeated(R"( | label_format a="{{.a}}{{.a}}{{.a}}{{.a}}")", 8);
  const std::time_t now = std::time(nullptr);
  const std::string nested = repeated(R"((printf "%s%s" (repeat 100 (repeat 10000 "x")) )", 20);
  return {
      logql("labels that grow", grown + R"( | line_format "{{.a}}")", 413),
      logql("nested calls",
            small + " | line_format `{{len " + nested + R"("")" + repeated(")", 20) + "}}`", 413,
            "query_range?limit=1&"),
      logql("a line in many labels", large + " | logfmt " + numbered("a{0}=\"m\",", 500) + "b",
            413),
      logql("a long JSON path", R"({stream="nested"} | json)"),
      logql("many expressions", small + " | decolorize" + repeated(R"( |~ `\pL{10}`)", 500), 413),
      logql("many groups", small + " | regexp `(?P<a>)" + repeated("(x?)", 3000) + "`", 413),
      logql("escaped lines", R"({stream="binary"})"),
      logql("many lines", distinct),
      logql("many series", "count_over_time(" + distinct + "[1h])", 413,
            fmt::format("query_range?step=1&start={}&end={}&", now, now + 1000)),
      logql("long numbers", "sum by (id) (count_over_time(" + distinct + "[1h])) * 1e300", 200,
            "query?"),
      logql("many constants", repeated("vector(1) + (", 25) + "vector(1)" + repeated(")", 25), 200,
            "query_range?step=0.4&"),
      logql("labels", distinct + " | json", 200, "labels?"),
      logql("labels", small, 200, "label?"),
      logql("values", distinct, 200, "label/id/values?"),
      logql("series", distinct, 200, "series?"),
      logql("sizes", large, 200, "index/stats?"),
      logql("volumes", distinct, 200, "index/volume?targetLabels=id&"),
      logql("volumes", large, 200, "index/volume_range?targetLabels=blob&"),
      logql("detected labels", large, 200, "detected_labels?"),
      logql("detected fields", large, 200, "detected_fields?"),
      logql("detected values", distinct, 200, "detected_field/id/values?line_limit=5000&"),
      logql("a tail", grown, 413, "tail?"),
      logql("patterns", small, 404, "patterns?"),
      {"the version", "/loki/api/v1/status/buildinfo"},
      {"a large form", "/loki/api/v1/query", 413, repeated("a&", kMiB)},
  };
}
// NOLINTEND(modernize-use-designated-initializers)

class RequestMemory : public ::testing::Test {
 protected:
  void SetUp() override {
    Settings settings;
    settings.options.listen = "127.0.0.1:0";
    settings.options.http = "127.0.0.1:0";
    settings.options.data = directory_.path() + "/data";
    settings.options.groups = 2;
    settings.options.reactors = 2;
    settings.options.log_level = "error";
    settings.options.memory_max = 160 * kMiB;
    app_ = std::make_unique<App>(settings);
    ASSERT_TRUE(app_->start());
  }

  HttpReply call(const Attack& attack) const {
    return HttpClient(app_->http_port())
        .call(attack.method, attack.target, attack.body, attack.head);
  }

  void append(const std::string& target, const std::string& body,
              std::string_view head = {}) const {
    const HttpReply reply = call(
        {.name = {}, .target = "/v1/streams/" + target, .body = body, .head = std::string(head)});
    ASSERT_EQ(reply.status, 200) << reply.body;
  }

  void add_records() const {
    append("small/records", repeated("x\n", 100));
    append("distinct/records", numbered(R"({{"msg":"a","id":"{0}"}})", 10'000), kJsonType);
    append("binary/records", repeated(std::string(500'000, '\1') + "\n", 2));
    append("nested/records",
           "{\"" + std::string(100'000, 'k') + "\":{" + numbered(R"("{0}":0,)", 2000) + "\"\":0}}");
    for (int i = 0; i < 12; ++i) {
      append(fmt::format("large/records?field=blob={}{}", i, std::string(50'000, 'b')),
             "m=" + std::string(400'000, 'x'));
    }
    ASSERT_EQ(call({"", "/v1/streams/wide", 200, R"({"shard_count":1024})", "", "PUT"}).status,
              200);
  }

  // A request returns its grant after its reply, and the next one may need that memory.
  static void wait_until_idle(const net::Budget& pool) {
    for (int i = 0; i < 1000 && pool.usage().held > kMiB; ++i) {
      interruptible_sleep(std::chrono::milliseconds(5));
    }
  }

  // Returns the largest number of bytes that a request has allocated.
  std::int64_t run(const std::vector<Attack>& attacks) const {
    const net::Budget& pool = app_->budgets().memory;
    std::int64_t largest = 0;
    for (const Attack& attack : attacks) {
      SCOPED_TRACE(attack.name);
      HttpReply reply;
      // One query nearly fills its share, and may collide with its own searches
      // (docs/reference/limits.md).
      for (int attempt = 0; attempt < 5; ++attempt) {
        wait_until_idle(pool);
        static_cast<void>(pool.take_peak());
        const std::int64_t before = live_bytes;
        peak_bytes = before;
        reply = call(attack);
        const std::int64_t allocated = peak_bytes - before;
        EXPECT_LE(allocated, static_cast<std::int64_t>(2 * pool.take_peak() + kMiB));
        largest = std::max(largest, allocated);
        if (reply.status != 429 || attack.name != "a message in many keys") break;
      }
      // While a search holds a part of the pool, 413 becomes 429.
      const int status = reply.status == 429 ? 413 : reply.status;
      EXPECT_EQ(status, attack.status) << reply.body.substr(0, 300);
      EXPECT_TRUE(reply.complete);
    }
    return largest;
  }

 private:
  TemporaryDirectory directory_;
  std::unique_ptr<App> app_;
};

// Comparing with this size verifies that allocations are actually counted.
constexpr std::int64_t kCountedMin = 2 * kMiB;

TEST_F(RequestMemory, AppendsAreCharged) {
  // A client holds uncharged copies of records while it looks up their stream, and their number
  // depends on the scheduler (docs/known-issues.md). All appends to a stream use the same client,
  // so this one completes the lookup.
  append("sink/records", "a\n");
  EXPECT_GT(run(appends()), kCountedMin);
}

TEST_F(RequestMemory, PushesAreCharged) { EXPECT_GT(run(pushes()), kCountedMin); }

TEST_F(RequestMemory, ReadsAreCharged) {
  add_records();
  EXPECT_GT(run(native_reads()), kCountedMin);
  EXPECT_GT(run(loki_reads()), kCountedMin);
}

TEST_F(RequestMemory, PipelinesAreCharged) {
  add_records();
  EXPECT_GT(run(pipelines()), kCountedMin);
}

TEST(RequestMemoryTable, CoversEveryPathThatNeedsALogin) {
  // These two take no input.
  std::set<std::string> covered = {"/v1/whoami", "/v1/logout"};
  for (const auto table : {appends, pushes, native_reads, loki_reads}) {
    for (const Attack& attack : table()) {
      Request request;
      request.method = attack.method;
      ASSERT_TRUE(set_target(request, attack.target));
      const std::string name = route_name(request);
      covered.insert(name.substr(name.find(' ') + 1));
    }
  }
  for (const Route& route : routes()) {
    EXPECT_TRUE(route.permission == Permission::kNothing ||
                covered.contains(std::string(route.path)))
        << route.path;
  }
}

}  // namespace
}  // namespace lignum::server::http
