#pragma once

// Formats the records that `logctl read` and `tail` print: output formats, field selection, context
// around matches, and colors. A record's event time is assigned by its producer; its append time is
// when the leader accepted it. Fields are a record's name-value pairs. A stream and its shards
// correspond to a Kafka topic and its partitions. A match is a record that satisfies the user's
// search.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <list>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "storage/query/condition.h"
#include "storage/text/units.h"

namespace lignum::cli {

// Which fields of a record are printed: all, some, or all but some.
class FieldChoice {
 public:
  // All fields.
  FieldChoice() = default;
  // Parses a comma-separated list of field names, in which * is a wildcard. "host,user.*" chooses
  // only those fields, and "-host,-user.*" chooses all except those. An empty text chooses none.
  // Fails with kInvalidArgument if a name is empty.
  [[nodiscard]] static Result<FieldChoice> parse(std::string_view text);

  [[nodiscard]] bool is_all() const { return !only_ && hidden_.empty(); }
  // Returns the fields of `record` that are to be printed.
  [[nodiscard]] std::vector<FieldView> chosen(const ReadRecord& record) const;

 private:
  using Names = std::vector<query::Condition>;

  // If true, only the names in shown_ are chosen. The names in hidden_ are never chosen.
  bool only_ = false;
  Names shown_;
  Names hidden_;
};

// How many records to print before and after each match, as with grep -B and -A.
struct ContextSize {
  static constexpr std::uint64_t kMax = 10'000;
  std::uint64_t before = 0;
  std::uint64_t after = 0;

  [[nodiscard]] bool any() const { return before > 0 || after > 0; }
};

// Selects the records to print around matches. The caller formats every record, and passes the text
// in order to on_match() or on_other(). The context of a match consists of the records with the
// same `source`. Buffers the last `before` records of each source, up to kBytesMax in total.
class ContextLines {
 public:
  static constexpr std::size_t kBytesMax = std::size_t{64} << 20;

  explicit ContextLines(ContextSize size) : size_(size) {}

  // Formatted records that are ready to be printed.
  struct Chunk {
    std::string text;
    // True if records were omitted since the previous chunk, or if that had another source.
    bool after_a_break = false;
    // True if some of the records before the match are missing, because of kBytesMax.
    bool is_cut = false;
  };
  // Takes a matching record. Returns the buffered records that precede it, followed by `text`.
  [[nodiscard]] Chunk on_match(const std::string& text, const std::string& source = {});
  // Takes a record that does not match. Returns it if it is among the `after` records that follow a
  // match. Otherwise buffers it for the next match and returns nullopt.
  [[nodiscard]] std::optional<Chunk> on_other(std::string text, const std::string& source = {});
  // True if a match still lacks some of its `after` records.
  [[nodiscard]] bool continues() const { return after_left_ > 0; }

 private:
  struct Source {
    std::string name;
    std::deque<std::string> before = {};
    std::uint64_t after_left = 0;
    bool left_out = false;
  };

  // Returns the state of a source, and moves it to the end of sources_.
  Source& use(const std::string& name);
  void drop_first(Source& source);
  // Frees memory until kBytesMax is met, beginning with the source that was silent the longest.
  void evict();

  const ContextSize size_;
  std::list<Source> sources_;
  std::map<std::string_view, std::list<Source>::iterator> by_name_;
  std::string printed_source_;
  bool has_evicted_ = false;
  // Totals of all sources.
  std::size_t bytes_ = 0;
  std::uint64_t after_left_ = 0;
};

// Returns a text that is equal for records with the same stream and query::source_of().
[[nodiscard]] std::string source_key(const ReadRecord& record);

// A function that returns its text with the matches of some query conditions in reverse video.
using Highlighter = CopyableFunction<std::string(std::string_view text)>;
[[nodiscard]] Highlighter make_highlighter(std::vector<query::Condition> conditions);

// The output formats of print_record(), by the names that parse_output_format() accepts. A template
// is not an OutputFormat; it is given in PrintOptions::record_template.
//
//   short      Nov 23 10:00:00.123 stream warn message field=value
//              The time is that of the event. If the append was more than a second later, the line
//              ends with "(appended 2h later)".
//   short-iso  the same with an RFC 3339 time
//   verbose    every field on a line of its own
//   cat        the message
//   raw        the value's bytes, then a newline
//   json       one object per line (see docs/reference/logctl.md); json-pretty is indented
//   logfmt     time=... level=... stream=... msg=... field=value
//   template   as in kcat: %t stream %p shard %o offset %T append time (ms) %E event time (ms)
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

// Validates a template (see above). Fails with kInvalidArgument if an unknown letter follows a '%'.
[[nodiscard]] Result<void> check_template(std::string_view text);

// Whether control characters are printed unchanged (kNone) or as \xNN (kVisible).
enum class Escaping : std::uint8_t { kNone, kVisible };

struct PrintOptions {
  OutputFormat format = OutputFormat::kShort;
  std::optional<std::string> record_template;  // used instead of format; must pass check_template()
  // The time zone in which times are printed.
  Zone zone = Zone::kLocal;
  FieldChoice fields;
  // For a terminal: shows control characters as \xNN, and strips color sequences from the text.
  Escaping escaping = Escaping::kNone;
  bool color = false;
  // If set, transforms the formatted text before colors are added, for example as a Highlighter. It
  // is not used for raw, json, json-pretty and logfmt.
  CopyableFunction<std::string(std::string_view)> decorate;
};

// Returns the text of one record with a final newline. A template adds no newline.
[[nodiscard]] std::string print_record(const ReadRecord& record, const PrintOptions& options);

}  // namespace lignum::cli
