#pragma once

// Formats the records that `logctl read` and `tail` print: output formats, field selection, context
// around matches, and colors. A record's event time is assigned by its producer; its append time is
// when the leader accepted it.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "storage/query/condition.h"
#include "storage/text/units.h"

namespace lignum::cli {

// Which fields of a record are printed: all, some, or all but some.
class FieldChoice {
 public:
  // All fields.
  FieldChoice() = default;
  // "host,user.*" chooses these, "-host,-user.*" all others. An empty text chooses none.
  [[nodiscard]] static Result<FieldChoice> parse(std::string_view text);

  [[nodiscard]] bool is_all() const { return !only_ && hidden_.empty(); }
  [[nodiscard]] std::vector<FieldView> chosen(const ReadRecord& record) const;

 private:
  using Names = std::vector<query::Condition>;

  // Only the names in shown_. Otherwise every name.
  bool only_ = false;
  Names shown_;
  Names hidden_;
};

// The records around a match, as grep -A -B -C shows them.

struct ContextSize {
  static constexpr std::uint64_t kMax = 10'000;
  std::uint64_t before = 0;
  std::uint64_t after = 0;

  [[nodiscard]] bool any() const { return before > 0 || after > 0; }
};

// Selects the records to print around matches. Buffers the last `before` records, up to kBytesMax.
class ContextLines {
 public:
  static constexpr std::size_t kBytesMax = std::size_t{64} << 20;

  explicit ContextLines(ContextSize size) : size_(size) {}

  // Formatted records that are ready to be printed.
  struct Chunk {
    std::string text;
    // Records were omitted since the previous chunk.
    bool after_a_break = false;
    // Some of the records before the match are missing, because of kBytesMax.
    bool is_cut = false;
  };
  // Returns the match, after the records before it that were not printed yet.
  [[nodiscard]] Chunk on_match(const std::string& text);
  // Returns the record if it is trailing context of a match. Otherwise buffers it for the next
  // match.
  [[nodiscard]] std::optional<Chunk> on_other(std::string text);
  // True if the next records belong to the last match.
  [[nodiscard]] bool continues() const { return after_left_ > 0; }

 private:
  const ContextSize size_;
  std::deque<std::string> before_;
  std::size_t bytes_ = 0;
  std::uint64_t after_left_ = 0;
  bool left_out_ = false;
};

// A function that returns its text with the matches of some query conditions in reverse video.
using Highlighter = std::function<std::string(std::string_view text)>;
[[nodiscard]] Highlighter make_highlighter(std::vector<query::Condition> conditions);

// Prints a record in an output format. Pure functions.
//
//   short      Nov 23 10:00:00.123 stream warn message field=value
//              The time is that of the event. If the append was more than a second later, the line
//              ends with "(appended 2h later)".
//   short-iso  the same with an RFC 3339 time
//   verbose    every field on a line of its own
//   cat        the message
//   raw        the value's bytes, then a newline
//   json       one object per line (docs/cli.md gives the schema); json-pretty over lines
//   logfmt     time=... level=... stream=... msg=... field=value
//   template   kcat letters: %t stream %p shard %o offset %T append time (ms) %E event time (ms)
//              %k key %s value %l level %h fields %n newline %% percent, \n \t \0

enum class OutputFormat : std::uint8_t {
  kShort,
  kShortIso,
  kVerbose,
  kCat,
  kRaw,
  kJson,
  kJsonPretty,
  kLogfmt,
};

[[nodiscard]] Result<OutputFormat> parse_output_format(std::string_view name);

// kInvalidArgument if an unknown letter follows a '%'.
[[nodiscard]] Result<void> check_template(std::string_view text);

// Whether control characters are printed unchanged (kNone) or as \xNN (kVisible).
enum class Escaping : std::uint8_t { kNone, kVisible };

struct PrintOptions {
  OutputFormat format = OutputFormat::kShort;
  std::optional<std::string> record_template;  // used instead of format; must pass check_template()
  Zone zone = Zone::kLocal;
  FieldChoice fields;
  // For a terminal: shows control characters as \xNN, and strips color sequences from the text.
  Escaping escaping = Escaping::kNone;
  bool color = false;
  // Applied to the text before colors are added; not for raw, json and logfmt.
  std::function<std::string(std::string_view)> decorate;
};

// Returns the text of one record with a final newline. A template adds no newline.
[[nodiscard]] std::string print_record(const ReadRecord& record, const PrintOptions& options);

}  // namespace lignum::cli
