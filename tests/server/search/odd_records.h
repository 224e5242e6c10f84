#pragma once

// Generates unusual records, and queries that often match them.

#include <fmt/format.h>

#include <array>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/level.h"
#include "storage/query/count_types.h"
#include "storage/query/query.h"

namespace lignum::server {

inline constexpr TimeMs kStart = 1'700'000'000'000;

struct Made {
  std::string text;
  std::vector<Field> fields = {};
  std::optional<std::string> key = {};
  std::optional<Level> level = {};
  TimeMs time = kStart;
};

inline constexpr auto kChunks = std::to_array<std::string_view>({"error",
                                                                 "ERROR",
                                                                 "—",
                                                                 "\xE2\x84\xAAid",
                                                                 "kid",
                                                                 "\xC5\xBF",
                                                                 "s",
                                                                 "\x1b[31m",
                                                                 "\x1b[0m",
                                                                 "22T07",
                                                                 "22t07",
                                                                 "T",
                                                                 "7",
                                                                 "07",
                                                                 "22",
                                                                 "=",
                                                                 ": ",
                                                                 " ",
                                                                 " ",
                                                                 "\"",
                                                                 "-",
                                                                 ".",
                                                                 "_",
                                                                 "id",
                                                                 "id=",
                                                                 "web1",
                                                                 "ü",
                                                                 "Ü",
                                                                 "\xff",
                                                                 "*",
                                                                 "1.5",
                                                                 "1.50",
                                                                 "1000",
                                                                 "\\n",
                                                                 "nid",
                                                                 "a",
                                                                 "A",
                                                                 "500",
                                                                 "host=",
                                                                 "5E0",
                                                                 "订",
                                                                 "单",
                                                                 "\uF90A",
                                                                 "金",
                                                                 "７",
                                                                 "ｉｄ",
                                                                 "ß",
                                                                 "ss",
                                                                 "İ",
                                                                 "ı",
                                                                 "\u0307",
                                                                 "\u0301",
                                                                 "\u0345",
                                                                 "e",
                                                                 "é",
                                                                 "\u00AD",
                                                                 "Σ",
                                                                 "ς",
                                                                 "\xC3",
                                                                 "\xA9",
                                                                 "\u00A0",
                                                                 ",",
                                                                 "'",
                                                                 " id=7",
                                                                 " a=\"\\u0041\"",
                                                                 " host=web1,"});
inline constexpr auto kJson = std::to_array<std::string_view>(
    {R"({"id":7,"host":"web1"})", R"({"a":{"id":1.50,"":"kid"}})", R"({"id":"x\nid"})",
     R"({"id":"\u0041"})", R"({"id":1e3})", R"({"a":[{"id":7},{"id":500}]})", R"(["error",7])",
     R"({"a.id":"s","a":{"id":"T"}})", R"({"id":[],"host":["web1"]})", R"({"id":7,"id":22})",
     R"({"":{"id":7},"a.":"kid"})", R"({"msg":"kid","key":"s"})", R"({"id":7)", "[1.5,[22]]",
     R"({"a":"\u8ba2\u5355\tss"})", R"({"a":"{\"id\":\"\\u8ba2\\nkid\"}"})",
     R"({"a":"\u001b[31merror"})", R"(INFO {"a":"x\nid=7 \u00fc)"});
inline constexpr auto kNames =
    std::to_array<std::string_view>({"id", "id", "host", "host", "a", "a.id", "a.", ".id", "key",
                                     "msg", "file_position", "level."});
// Names that only a query has (storage/query/loki_field_names.h).
inline constexpr auto kLokiNames = std::to_array<std::string_view>(
    {"_line", "_label.id", "_label.host", "_label.a_id", "_label.key", "_label.msg", "_label.a_"});

class Odd {
 public:
  explicit Odd(std::uint64_t seed) : random_(seed, "odd") {}

  std::string text() {
    if (random_.chance(1, 5)) return std::string(pick(kJson));
    std::string text;
    for (std::uint64_t left = random_.below(4) + 1; left > 0; --left) text += pick(kChunks);
    return text;
  }

  Made record() {
    Made made{.text = text()};
    for (std::uint64_t left = random_.below(3); left > 0; --left) {
      made.fields.push_back({.name = std::string(pick(kNames)), .value = value()});
    }
    if (random_.chance(1, 5)) made.key = text();
    return made;
  }

  std::string query(int depth = 0) {
    switch (depth < 2 ? random_.below(9) : 9) {
      case 0:
        return "(" + query(depth + 1) + " " + query(depth + 1) + ")";
      case 1:
        return "(" + query(depth + 1) + " OR " + query(depth + 1) + ")";
      case 2:
        return "NOT (" + query(depth + 1) + ")";
      default:
        return term();
    }
  }

  CountBy count_by() {
    const auto name = [this](std::uint64_t one_in) {
      return std::string(random_.chance(1, one_in) ? asked_name() : "");
    };
    return {.interval = random_.chance(1, 3) ? 7 * kSecond : Duration::zero(),
            .level = random_.chance(1, 3),
            .field = name(2),
            .second_field = name(5),
            .of = name(4),
            .origin = wall_time(static_cast<std::int64_t>(random_.below(3) * 1'000'001))};
  }

  // Returns stages whose result does not depend on the order of the records.
  std::string stages() {
    const auto name = [this] {
      return random_.chance(1, 8) ? std::string(random_.chance(1, 2) ? "level" : "_time")
                                  : query::quoted(asked_name());
    };
    constexpr auto kParsers = std::to_array<std::string_view>(
        {"| json ", "| logfmt ", "| json from a ", R"(| extract "=<id>" )",
         R"(| extract "<msg> <host>" from id )"});
    const std::string parser(random_.chance(1, 3) ? pick(kParsers) : "");
    const std::string first = name();
    const std::string second = name();
    switch (random_.below(6)) {
      case 0:
        return fmt::format("{}| top 1000 {}", parser, first);
      case 1:
        return fmt::format("{}| stats count() by 7s, {}, {}", parser, first, second);
      case 2:
        return fmt::format("{0}| stats max({1}) as m, count_uniq({1}) as u by {2}", parser, first,
                           second);
      case 3:
        return fmt::format("{}| stats p50({}) as p by 1m", parser, first);
      case 4:
        return fmt::format("{}| sort -{}, {} | limit 3", parser, first, second);
      default:
        return parser + "| patterns" + (random_.chance(1, 2) ? "" : " from " + first);
    }
  }

  Random& random() { return random_; }

 private:
  std::string_view pick(std::span<const std::string_view> all) {
    return all[random_.below(all.size())];
  }
  std::string_view asked_name() { return random_.chance(1, 4) ? pick(kLokiNames) : pick(kNames); }
  std::string value() { return random_.chance(1, 2) ? std::string(pick(kChunks)) : text(); }
  std::string wanted() {
    const std::string chunk(pick(kChunks));
    switch (random_.below(7)) {
      case 3:
        return "*" + chunk + std::string(pick(kChunks));
      case 0:
        return chunk + "*";
      case 1:
        return "*" + chunk + "-" + std::string(pick(kChunks));
      case 2:
        return query::quoted(text());
      default:
        return query::quoted(chunk);
    }
  }
  std::string term() {
    const std::string name(asked_name());
    switch (random_.below(12)) {
      case 0:
        return random_.chance(1, 2) ? "level:>=warn" : "level=error";
      case 1:
        return fmt::format("_time:{}@{}", random_.chance(1, 2) ? ">=" : "<",
                           kStart / 1000 + static_cast<TimeMs>(random_.below(200)));
      case 2:
        return name + (random_.chance(1, 2) ? ":*" : ":>=7");
      case 3:
        return (random_.chance(1, 2) ? "" : name + ":") + "~" +
               query::quoted(std::string(pick(kChunks)) + (random_.chance(1, 3) ? "." : ""));
      case 4:
      case 5:
        return name + "=" + wanted();
      case 6:
      case 7:
        return name + (random_.chance(1, 3) ? ": " : ":") + wanted();
      default:
        return wanted();
    }
  }

  Random random_;
};

}  // namespace lignum::server
