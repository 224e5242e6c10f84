#pragma once

// Generates records that stress the splitters, and queries that are cut from them.

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <initializer_list>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/random.h"
#include "storage/columns/file_head.h"
#include "storage/format/compression.h"
#include "storage/format/decoded_record.h"
#include "storage/format/record_batch.h"
#include "storage/parse/line_format.h"
#include "storage/query/query.h"
#include "storage/text/encoding.h"
#include "tests/storage/columns/segment_builder.h"

namespace lignum::columns::fixture {

class RandomRecords {
 public:
  explicit RandomRecords(std::uint64_t seed) : random_(seed) {}

  [[nodiscard]] Random& random() { return random_; }

  // Returns a segment of about `records` records in several shards, with other frames among them.
  [[nodiscard]] PlainSegment segment(std::size_t records) {
    SegmentBuilder builder;
    const std::size_t shards = 1 + random_.below(4);
    while (records_.size() < records) {
      std::vector<TestRecord> batch(1 + random_.below(random_.chance(1, 2) ? 3 : 30));
      for (TestRecord& each : batch) each = records_.emplace_back(record());
      const auto codec = static_cast<Codec>(random_.chance(1, 8) ? random_.below(5) : 0);
      const ProducerInfo producer{.id = ProducerId(static_cast<std::int64_t>(random_.below(3))),
                                  .base_sequence = static_cast<std::int32_t>(records_.size())};
      builder.add_batch(
          shard_number(static_cast<std::uint32_t>(random_.below(shards))),
          build_batch(batch, codec, random_.chance(1, 2) ? std::optional(producer) : std::nullopt));
      if (random_.chance(1, 6)) builder.add_sync_marker();
      if (random_.chance(1, 10)) builder.add_command(bytes_of(random_.chance(1, 2) ? text() : ""));
      if (random_.chance(1, 30)) builder.add_skip(1 + random_.below(9));
    }
    return builder.seal();
  }

  // Returns a query about the records of segment(). It may have a syntax error.
  [[nodiscard]] std::string query(std::size_t depth = 0) {
    if (depth < 2 && random_.chance(1, 6)) {
      const std::string left = query(depth + 1);
      const std::string joint = pick({" ", " OR ", " -"});
      return "(" + left + joint + query(depth + 1) + ")";
    }
    const TestRecord& source = records_[random_.below(records_.size())];
    std::string name = field_name();
    std::string whole = source.value.value_or("");
    if (!source.headers.empty() && random_.chance(1, 4)) {
      const TestHeader& header = source.headers[random_.below(source.headers.size())];
      name = header.key;
      whole = header.value.value_or("");
    }
    // A format does not spell its names, so field_query() would rarely guess a value.
    if (const auto line = storage::parse_line_format(whole); line && !line->fields.empty()) {
      const FieldView field = line->fields[random_.below(line->fields.size())];
      if (random_.chance(1, 2)) return field_query(std::string(field.name), field.value);
    }
    return random_.chance(1, 2) ? text_query(cut(whole)) : field_query(name, whole);
  }

  [[nodiscard]] std::string field_name() {
    if (random_.chance(1, 4)) {
      return pick({"msg", "_line", "key", "_label.host", "_label.user_id", "level_", "a.b.id",
                   "user.user", "tags.id", "__ns", "message", "_label.a_b", "_label.a_b_id",
                   "_label.user_status", "_stream", "path", "thread", "name"});
    }
    return name();
  }

 private:
  std::string pick(std::initializer_list<std::string_view> choices) {
    return std::string(choices.begin()[random_.below(choices.size())]);
  }
  // Replaces each # by a digit, and each % by a hexadecimal digit.
  std::string fill(std::string pattern) {
    for (char& c : pattern) {
      if (c == '#') c = "0001123456789"[random_.below(13)];
      if (c == '%') c = "0123456789abcdef"[random_.below(16)];
    }
    return pattern;
  }
  std::string name() {
    if (random_.chance(1, 12)) return pick({"message", "log", "stream", "event", "msg.id"});
    return pick({"id", "host", "status", "user", "user.id", "a", "a.b", "b", "tags", "msg", "key"});
  }

  std::string number() {
    return fill(pick({"1#", "50#", "-#", "4#####", "0.#####0", "1#.##0", "#.0", "-0", "-0.0", "1e5",
                      "1.#####e#", "1E+#", "0.0000#####", "1##################",
                      "1####################", "1.################", "1####.0", "0.#"}));
  }
  std::string token() {
    switch (random_.below(odd_ ? 8 : 6)) {
      case 0:
      case 1:
        return pick({"took", "ms", "from", "error", "Error", "timeout", "connection refused",
                     "dead", "face", "user_id", "blk_", "T", "e", "Z", "GET /cart", "true"});
      case 2:
        return number();
      case 3:
        return fill(pick({"1#.0.0.#", "10.#.#.#.#", "10.0.0.#:80##", "2026-12-2#T07:23:1#.######Z",
                          "07:23:1#,###", "2026-12-22T07:2#:15.#########", "0#:##:##.######",
                          "1#/0#/26", "#ms", "#.#s", "00#", "##T##", "#t#", "#abcd"}));
      case 4:
        return fill(pick({"%%%%%%%%", "%%%%%%%%%", "%%%%%%%%-face-%%%%-dead-%%%%%%%%%%%%", "ssh#",
                          "blk_-#####", "blk_#", "0x%%%%", "%%%%%%%%%%%%%%%%", "%%%%%%%%%%%%",
                          "R##-M#", "timeout#", "A%%%%%%F"}));
      case 5: {
        const std::string left = name();
        const std::string sign = pick({"=", "=", "=\"", ": ", "='"});
        return left + sign + token();
      }
      case 6:
        return pick({"ошибка", "ОШИБКА", "订单", "支付失败", "caf\u00e9", "cafe\u0301", "\u0301",
                     "straße", "\uFF11\uFF12", "\u200D", "\u00AD", "\u212A", "İ", "，", "\xFF",
                     "\xE6\x94", "\u00A0"});
      default:
        return pick({"\\n",
                     "\\",
                     "\\\\",
                     "\\\"",
                     "\\u0031",
                     "\\u652f",
                     "\\u0026",
                     "\\u00e9",
                     "\\u005f",
                     "\\u0301",
                     "\\ud83d\\ude00",
                     "\\ud835\\udc00",
                     "\\uff11",
                     "\\u",
                     "\x1b[31m",
                     "\x1b[0m",
                     "\"",
                     "\x01",
                     "\x07",
                     std::string_view("\0", 1),
                     "\n",
                     "{",
                     "[",
                     "\\t",
                     "\n "});
    }
  }
  std::string text() {
    std::string out;
    for (std::size_t left = 1 + random_.below(6); left > 0; --left) {
      out += token();
      if (left > 1) out += pick({" ", " ", " ", " ", "", ",", ", ", ".", "-", "_", ":"});
    }
    return out;
  }

  // Each ^ becomes a token, and each ~ a text, so some lines do not quite have their format.
  std::string formatted_line() {
    std::string out;
    for (const char c : fill(pick(
             {R"(10.0.0.# - ^ [2#/Nov/2026:10:00:0# +0000] "GET /^?^ HTTP/1.1" 50# 1# "-" "~" ~)",
              R"(2001:db8::% - - [2#/Nov/2026:10:00] "^" ^ - "^" "-" # 0.# [^] [] ^, ^ # ~)",
              R"(Nov 2# 10:00:00 web# nginx: #:#::#:#,10.0.0.#, ^ - ~ [2#/Nov/2026] "^" 40# 1 ~)",
              R"(::#:4# [2#/Nov/2026:10:00:00.1] w a/s# 0/# 50# # - - {~ } "GET http://h:#/^" ~)",
              R"(10.0.0.#:4# [2#/Nov/2026:10:00:00.1] w ^ 0/0/# 1# -- ~)",
              R"([2026-11-2#T10:00:00Z] "GET /^ HTTP/2" 50# UF 0 # # - "^" "~" "%" "h" "-" ~)",
              "2026-11-2# 10:00:00 -03 [4#-#] user=^,db=^ LOG:  ~",
              R"(CEF:0|^|a\|b|1.#|#|~|#|id=~ cs#=^ user=^\\^\=^ ~)",
              "2026-11-2#T10:00:00.###Z  INFO # --- [^] [^] c.e.App# : ~",
              "2026-11-2# 10:00:00.### UTC [4#] ^@shop ERROR:  ~"}))) {
      if (c == '^') {
        out += token();
      } else {
        out += c == '~' ? text() : std::string(1, c);
      }
    }
    return out;
  }

  std::string json_value(std::size_t depth) {
    const std::uint64_t kind = random_.below(depth < 3 ? 10 : 7);
    std::string out;
    if (kind < 4) {
      std::string content = random_.chance(1, 2) ? token() : text();
      if (odd_ && random_.chance(1, 10)) content = json_object(depth + 2);
      if (odd_ && random_.chance(1, 10)) return '"' + content + '"';
      if (odd_ && random_.chance(1, 4) && !content.contains('"')) return '"' + content + '"';
      append_json(content, out);
      return out;
    }
    if (kind < 6) return number();
    if (kind == 6) return pick({"true", "null", "{}", "[]", "\"\"", "\"\\ud83d\\ude00\"", "200"});
    if (kind < 9) return json_object(depth + 1);
    out = '[' + json_value(depth + 1);
    return out + ", " + json_value(depth + 1) + ']';
  }
  std::string json_object(std::size_t depth) {
    std::string out = "{";
    for (std::size_t left = 1 + random_.below(4); left > 0; --left) {
      out += '"' + (odd_ && random_.chance(1, 20) ? token() : name());
      out += pick({"\":", "\":", "\": "});
      out += json_value(depth) + (left > 1 ? "," : "}");
    }
    return out;
  }

  // Returns a recent text with other digits, so that templates and shapes repeat.
  std::string varied(std::vector<std::string>& recent, const std::string& fresh) {
    if (recent.size() < 4 || random_.chance(1, 3)) return recent.emplace_back(fresh);
    std::string copy = recent[random_.below(recent.size())];
    for (char& c : copy) {
      if (c >= '1' && c <= '9' && random_.chance(1, 4)) c = "123456789"[random_.below(9)];
    }
    return copy;
  }
  TestRecord record() {
    odd_ = random_.chance(1, 3);
    time_ += static_cast<TimeMs>(random_.below(900)) - 100;
    TestRecord made{.time = time_};
    std::string message = random_.chance(1, 2) ? text() : json_object(0);
    if (random_.chance(1, 5)) message = formatted_line();
    if (odd_ && random_.chance(1, 10)) message.resize(random_.below(message.size() + 1));
    if (!random_.chance(1, 40)) made.value = varied(messages_, message);
    if (random_.chance(1, 6)) made.key = token();
    for (std::size_t left = random_.below(4); left > 0; --left) made.headers.push_back(header());
    return made;
  }
  TestHeader header() {
    switch (random_.below(9)) {
      case 0:
      case 1:
        return {.key = "level", .value = pick({"9", "13", "error", "loud"})};
      case 2:
        return {.key = pick({"__ns", "file_position"}), .value = fill(pick({"######", "x#####"}))};
      case 3:
        return {.key = name(), .value = std::nullopt};
      case 4:
        return {.key = name(), .value = json_value(1)};
      case 6:
        return {.key = name(), .value = varied(objects_, json_object(1))};
      case 5:
        return {.key = name(), .value = text()};
      default:
        return {.key = pick({"host", "user.id", "status"}), .value = pick({"web1", "web2", "500"})};
    }
  }

  // Returns a substring that starts and ends at any byte, or at the nearest separators.
  std::string cut(std::string_view whole) {
    std::size_t begin = random_.below(whole.size() + 1);
    std::size_t end =
        std::min(begin + 1 + random_.below(random_.chance(1, 2) ? 4 : 24), whole.size());
    if (random_.chance(2, 3)) {
      const std::string separators = pick({" \",:=", " \",:=.-_/T"});
      while (begin > 0 && !separators.contains(whole[begin - 1])) --begin;
      while (end < whole.size() && !separators.contains(whole[end])) ++end;
    }
    const std::string piece(whole.substr(begin, end - begin));
    return random_.chance(1, 4) ? ascii_lowercase(piece) : piece;
  }
  std::string regex(std::string_view piece) {
    std::string pattern = pick({"", "", "", "^", "\\b", "(?:zzzz|"});
    const bool has_group = pattern.starts_with('(');
    for (const char c : piece) {
      if (c >= '0' && c <= '9' && random_.chance(1, 4)) {
        pattern += "\\d";
      } else {
        pattern += std::string_view("\\.+*?()|[]{}^$\"").contains(c) ? '.' : c;
      }
    }
    return '"' + pattern + (has_group ? ")" : pick({"", "", ".?", "$"})) + '"';
  }
  // As LogQL's line filters are translated.
  std::string line_filter(std::string_view piece) {
    std::string pattern = pick({"(?-i)", "(?-i)", "(?-i)(?i)"});
    for (const char c : piece)
      pattern +=
          (c > ' ' && c < '0') || (c > '9' && c < 'A') || std::string_view("[\\]^{|}").contains(c)
              ? std::string{'\\', c}
              : std::string{c};
    return "_line=~" + query::quoted(pattern + pick({"", "", "|zzzz"}));
  }
  std::string text_query(const std::string& piece) {
    switch (random_.below(12)) {
      case 10:
        return line_filter(piece);
      case 11: {
        const std::string start = pick({"", "\"", "{\"", ",\""});
        const std::string member = start + name();
        return line_filter(member + pick({"\":", "\": "}) +
                           pick({"", "1", "50", "\"", "\"e", "{", "null,", "true}"}));
      }
      case 0:
        return piece;
      case 1:
        return '*' + piece + pick({"", "*"});
      case 2:
        return piece.substr(0, piece.size() / 2) + '*' + piece.substr(piece.size() * 2 / 3);
      case 3:
      case 4:
        return '~' + regex(piece);
      case 5:
        return pick(
            {"level:>=warn", "level=error", "_time:>=@1700000020", "-level:info", "_stream=app"});
      case 6:
        return query::quoted(token());
      default:
        return query::quoted(piece);
    }
  }
  // Prefers a name and a value that occur together in `whole`.
  std::string field_query(std::string name, std::string_view whole) {
    std::string value = random_.chance(1, 3) ? std::string(whole) : cut(whole);
    const std::string last = name.substr(name.rfind('.') + 1);
    if (const std::size_t at = whole.find(last); at != std::string_view::npos) {
      const std::string_view rest = strip_left(whole.substr(at + last.size()), "\"':= [");
      value = rest.substr(0, rest.find_first_of(pick({"\",}]", "\",}] "})));
      if (random_.chance(1, 4)) value = strip_right(value, "0");
      if (random_.chance(1, 4)) value = cut(value);
    }
    if (random_.chance(1, 10)) value = pick({"100000", "1e-05", "0", "1.5", "1E5"});
    if (random_.chance(1, 6)) name = query::quoted(name);
    switch (random_.below(8)) {
      case 0:
        return name + ":*";
      case 1:
        return name + pick({">=", "<", ">"}) +
               pick({"0", "12.5", "503", "0.00002", "100000", "3ms", "1kB"});
      case 2:
        return name + ":~" + regex(value);
      case 3:
        return name + '=' + query::quoted(value.substr(0, value.size() / 2) + '*');
      default:
        return name + pick({"=", "=", ":", ":", "!=", ": "}) + query::quoted(value);
    }
  }

  Random random_;
  // The current record may have escapes, colors, other scripts and invalid JSON.
  bool odd_ = false;
  TimeMs time_ = 1'700'000'000'000;
  std::vector<std::string> messages_;
  std::vector<std::string> objects_;
  std::vector<TestRecord> records_;
};

// Returns options under which a small segment has many blocks and reaches the dictionary's limits.
inline ColumnWriterOptions random_options(Random& random) {
  ColumnWriterOptions options = default_options();
  options.block_bytes = std::size_t{1} << (7 + random.below(10));
  if (random.chance(1, 3)) options.shared_block_bytes = 0;
  if (random.chance(1, 5)) options.dictionary.columns_max = 1 + random.below(6);
  if (random.chance(1, 5)) options.dictionary.column_templates_bytes_max = random.below(2000);
  if (random.chance(1, 5)) options.dictionary.shapes_bytes_max = random.below(60'000);
  if (random.chance(1, 4)) options.version = FileVersion::k1;
  if (random.chance(1, 3)) options.dictionary.listed_values_max = 0;
  return options;
}

}  // namespace lignum::columns::fixture
