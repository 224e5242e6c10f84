#pragma once

// Generates pipelines, and records in which their names are ambiguous: a name may be a field, a
// member of JSON at several depths and a logfmt pair, all in one record.

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <cstdint>
#include <initializer_list>
#include <span>
#include <string>
#include <string_view>
#include <vector>
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "storage/format/level.h"
#include "storage/query/exec/stage_names.h"
#include "storage/query/pipeline/pipeline.h"
#include "tests/storage/query/pipeline/pipeline_runner.h"

namespace lignum::query {

class RandomPlans {
 public:
  explicit RandomPlans(std::uint64_t seed) : random_(seed) {}

  Random& random() { return random_; }

  TestRecord record() {
    TestRecord made{.message = message(3),
                    .time = 1'700'000'000'000 + static_cast<TimeMs>(random_.below(200'000))};
    if (random_.chance(1, 2)) made.level = random_.chance(1, 2) ? Level::kInfo : Level::kError;
    for (std::uint64_t left = random_.below(3); left > 0; --left) {
      // A stored record has no field of this name.
      if (const std::string field = stored_name(); field != kLevelName)
        made.fields.emplace_back(field, value(1));
    }
    return made;
  }

  // Returns a pipeline without a filter, for which ReferencePipeline defines the result.
  Pipeline plan(bool mergeable = true) {
    std::string text;
    // A stage is invalid if it names a column that its table lacks.
    const auto append = [&](const std::string& stage) {
      const bool is_valid = Pipeline::parse(text + " | " + stage).has_value();
      if (is_valid) text += " | " + stage;
      return is_valid;
    };
    for (std::uint64_t left = random_.below(3); left > 0; --left) append(map());
    if (random_.chance(2, 3)) append("where " + condition(2));
    if (random_.chance(1, 5)) append(map());
    if (!mergeable) append(fmt::format("limit {}", random_.below(60)));
    for (bool wanted = mergeable || random_.chance(1, 2); wanted;) wanted = !append(collector());
    if (random_.chance(1, 3)) append(random_.chance(1, 2) ? map() : "where " + condition(0));
    if (random_.chance(1, 3)) append(collector());
    return Pipeline::parse(text).value();
  }

 private:
  std::string pick(std::initializer_list<std::string_view> choices) {
    return std::string(std::span(choices)[random_.below(choices.size())]);
  }
  // Replaces each N by a name that a stage reads, and each S by one that it sets.
  std::string fill(std::initializer_list<std::string_view> choices) {
    std::string text;
    for (const char c : pick(choices)) {
      if (c == 'N') {
        text += random_.chance(1, 6) ? pick({"_stream", "_time", "_line", "_label.a_b", "none"})
                                     : stored_name();
      } else {
        text += c == 'S' ? stored_name() : std::string(1, c);
      }
    }
    return text;
  }

  std::string stored_name() {
    return pick({"a", "a", "a", "b", "b", "c", "a.b", "msg", "msg", "message", "level", "key"});
  }
  std::string number() { return pick({"1", "1", "2", "2.50", "10", "-4", "1e1", "-0"}); }

  std::string value(int depth) {
    if (depth > 0 && random_.chance(1, 3)) return message(depth - 1);
    if (random_.chance(1, 3)) return number();
    if (random_.chance(1, 6)) return pick({"900ms", "1.5s", "2KiB", "2023-11-14T22:15:00"});
    return pick({"x", "x", "y", "x_7", "1_x", "warn", "", "1,", "[1,\"x\"]", "y\nx",
                 "\x1b[1mx\x1b[0m", "y_a=1", "?b=x"});
  }

  static std::string json_string(std::string_view text) {
    std::string out = "\"";
    for (const char c : text) {
      if (c == '"' || c == '\\') out += '\\';
      out += c < ' ' ? fmt::format("\\u{:04x}", int{c}) : std::string(1, c);
    }
    return out + '"';
  }

  std::string json(int depth) {
    const std::uint64_t kind = random_.below(12);
    if (kind == 0 && depth > 0) return object(depth - 1);
    if (kind == 1) return pick({"[]", "{}", "[2,1]", R"([{"b":"x"}])", "null"});
    return kind < 5 ? number() : json_string(value(depth));
  }

  std::string object(int depth) {
    std::vector<std::string> members(1 + random_.below(3));
    for (std::string& member : members) {
      member = json_string(stored_name()) + ':';
      member += json(depth);
    }
    return fmt::format("{{{}}}", fmt::join(members, ","));
  }

  std::string formatted_line() {
    return pick({R"(10.0.0.1 - - [14/Nov/2023:22:13:20 +0000] "GET /x/1 HTTP/1.1" 200 5)",
                 R"(10.0.0.1 - - [14/Nov/2023:22:13:20 +0000] "GET /x/2 HTTP/1.1" 503 5)",
                 "2023-11-14T22:13:20.123Z  INFO 1 --- [main] c.e.App : took 7 ms",
                 "CEF:0|x|y|1|2|warn|7|a=1 b=x y"});
  }

  std::string message(int depth) {
    if (random_.chance(1, 10)) return formatted_line();
    if (random_.chance(1, 2)) return object(depth);
    if (random_.chance(1, 8)) return "10:00 " + object(depth);
    std::string text = pick({"took 12 ms", "took 7 ms", "x_1", "warn_y"});
    for (std::uint64_t left = random_.below(4); left > 0; --left) {
      text += ' ' + stored_name() + '=';
      text += random_.chance(1, 2) ? json_string(value(depth)) : value(0);
    }
    return text;
  }

  std::string condition(int depth) {
    if (depth > 0 && random_.chance(1, 4)) {
      std::string text = pick({"(", "-("});
      text += condition(depth - 1);
      text += pick({" AND ", " OR "});
      return text + condition(depth - 1) + ')';
    }
    return fill({"N=x", "N=1", "N:x", "N>=2", "N:*", "-N=1", "N:~\"^[x1]\"", "N=2.5", "x", "10",
                 "~\"^x$\"", "level:>=warn", "level=warn", "_time:>=@1700000100"});
  }

  std::string map() {
    if (random_.chance(1, 3)) {
      const std::string text =
          fill({"set S=warn", "set S=1 if ", "set _time=1700000150 if ", "rename N as S",
                "rename N as S", "rename N as _time", "math S / (S - 1) as S",
                "math duration(N) + 1 as S", "math _time + 50000 as _time", "mask \"took\"",
                "parse", "parse from N"});
      return text.ends_with(' ') ? text + '(' + condition(1) + ')' : text;
    }
    return fill({"json", "json", "json", "json", "logfmt", "logfmt", "json from N", "logfmt from N",
                 "extract \"took <S> ms\"", "extract \"<S>_<S>\" from N", "extract \":<S>}\"",
                 "regexp \"(?P<S>[0-9]*)(?P<S>_x)?\" from N", R"(regexp "(?P<S>took|warn).[17y]")",
                 R"(extract "=x <S>")", "fields -S", "fields -a*", "fields a, b, N"});
  }

  std::string collector() {
    if (random_.chance(1, 4)) {
      const std::string text =
          fill({"stats count() as all, count()", "stats sum(S) as all, avg(S)",
                "stats first(N), last(N)", "stats count_uniq(bytes(S)), max(duration(S))"});
      const std::string chosen = " if (" + condition(1) + ')';
      return text + chosen + fill({"", " by N"});
    }
    return fill({"top 50 N", "uniq N, N", "stats count()", "stats count() by 1m, N",
                 "stats sum(S), count_uniq(N) by N", "stats avg(S), p50(S), count(N)",
                 "stats min(S), max(_time) by N", "sort N", "sort -N, N | limit 5",
                 "patterns | fields -query", "patterns from N by 1m | fields -query, -trend"});
  }

  Random random_;
};

}  // namespace lignum::query
