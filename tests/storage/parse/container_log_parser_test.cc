// Tests parsing the log lines and log file paths of container runtimes.

#include <gtest/gtest.h>

#include <optional>
#include <string>
#include <string_view>

#include "raft/base/time.h"
#include "storage/parse/container_log_parser.h"

namespace lignum::storage::container_log_parser_test {
namespace {

constexpr WallTime kTime = wall_time(1'797'674'400'123'456);  // 2026-12-19T10:00:00.123456Z

// Formats a parsed line as "stderr+ text", where + marks a partial line.
std::string shown(std::string_view line) {
  const auto read = read_container_line(line);
  if (!read) return "none";
  EXPECT_EQ(read->prefix.time, kTime) << line;
  return std::string(read->prefix.from_stderr ? "stderr" : "stdout") + (read->is_cut ? "+ " : " ") +
         read->text + read->prefix.attributes;
}

TEST(ContainerLine, ParsesContainerdAndCriO) {
  EXPECT_EQ(shown("2026-12-19T10:00:00.123456789Z stdout F text  F"), "stdout text  F");
  EXPECT_EQ(shown("2026-12-19T12:00:00.123456789+02:00 stderr P  a "), "stderr+  a ");
  EXPECT_EQ(shown("2026-12-19T10:00:00.123456789Z stdout F "), "stdout ");
  EXPECT_EQ(shown("2026-12-19T10:00:00.123456789Z stdout F"), "stdout ");
  EXPECT_EQ(shown("2026-12-19T10:00:00.123456789Z stdout P:tag:more x"), "stdout+ x");
}

TEST(ContainerLine, ParsesDocker) {
  EXPECT_EQ(
      shown(R"({"log":"a \"b\"\n","stream":"stdout","time":"2026-12-19T10:00:00.123456789Z"})"),
      "stdout a \"b\"");
  EXPECT_EQ(shown(R"({"log":"a","stream":"stderr","time":"2026-12-19T10:00:00.123456789Z"})"),
            "stderr+ a");
  EXPECT_EQ(shown(R"({"log":"\n","stream":"stderr","attrs":{"tag":"web"},)"
                  R"("time":"2026-12-19T10:00:00.123456789Z"})"),
            "stderr {\"tag\":\"web\"}");
}

TEST(ContainerLine, RejectsOtherLines) {
  for (const std::string_view line :
       {"", "2026-12-19T10:00:00Z", "2026-12-19T10:00:00Z stdout",
        "2026-12-19T10:00:00Z stdout X a", "2026-12-19T10:00:00Z INFO F a",
        "2026-12-19 10:00:00 stdout F a", "2026-12-19Tx stdout F a",
        R"({"log":"a\n","stream":"stdout"})", R"({"log":{"a":1},"stream":"stdout","time":"x"})",
        // An application record, whose other members must not be dropped.
        R"({"log":"a\n","stream":"stdout","time":"2026-12-19T10:00:00Z","user":"ada"})",
        R"({"log":"a\n","stream":"stdout","time":"2026-12-19T10:00:00Z")"}) {
    EXPECT_EQ(shown(line), "none") << line;
  }
}

std::string place_in(std::string_view path) {
  const auto place = container_of(path);
  if (!place) return "none";
  return std::string(place->space) + " " + std::string(place->pod) + " " +
         std::string(place->container);
}

TEST(ContainerLocation, IsParsedFromKubernetesPaths) {
  const std::string id(64, 'a');
  EXPECT_EQ(place_in("/var/log/pods/shop_cart-7d9_0f3c-11/web/0.log"), "shop cart-7d9 web");
  EXPECT_EQ(place_in("/var/log/pods/shop_cart_0f3c/pods/0.log"), "shop cart pods");
  EXPECT_EQ(place_in("/host/log/pods/shop_cart-7d9_0f3c-11/web/12.log.20261219-100000"),
            "shop cart-7d9 web");
  EXPECT_EQ(place_in("/var/log/containers/cart-7d9_shop_web-app-" + id + ".log"),
            "shop cart-7d9 web-app");
  for (const std::string_view path :
       {"/var/log/app.log", "/var/log/pods/readme.log", "/var/log/pods/a_b/web/0.log",
        "/var/log/pods/a_b_c/web/error.log", "/var/log/containers/a_b_c.log"}) {
    EXPECT_EQ(place_in(path), "none") << path;
  }
  // Docker without Kubernetes.
  EXPECT_EQ(place_in("/var/lib/docker/containers/" + id + "/" + id + "-json.log"), "none");
}

}  // namespace
}  // namespace lignum::storage::container_log_parser_test
