#pragma once

// Recognizes common formats of log lines from the line itself, and finds their fields. Queries see
// these fields without any configuration; docs/query.md ("Line formats") lists them.
//
// Searches of column files rely on two properties, which tests/fuzz/line_format_fuzz.cc checks:
//
// - A value is a substring of the line that begins and ends at word boundaries, except that CEF's
//   escaped punctuation loses its backslash. The words of a value are thus in the Bloom filters of
//   files that were written before its format was known.
// - Except for CEF, the result is the same if a variable (storage/columns/value_splitter.h) is
//   replaced by "0". A search therefore parses each template once, instead of each line. No rule
//   may depend on the length or the value of a word with a digit, or on the punctuation in a
//   number. The only exceptions are listed in FormattedLine::sources.
//
// All functions are pure, and take linear time. The caller removes color codes first.

#include <boost/container/static_vector.hpp>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

#include "raft/base/function_ref.h"
#include "storage/format/decoded_record.h"

namespace lignum::storage {

enum class LineFormat : std::uint8_t {
  kAccess,  // the common log format and its variants, including that of Envoy
  kHaproxy,
  kNginxError,
  kCef,  // ArcSight's Common Event Format
  kSpringBoot,
  kPostgres,
};

// Every line in CEF contains this, and so does its template.
inline constexpr std::string_view kCefMarker = "CEF:";

// Points into the parsed line.
struct FormattedLine {
  LineFormat format = LineFormat::kAccess;
  // Where the free text begins. 0 for the formats that have none.
  std::size_t header_bytes = 0;
  // The fields that have a fixed position, as they are written. No value is empty or "-".
  boost::container::static_vector<FieldView, 20> fields;
  // The pairs of CEF.
  std::string_view extension;
  // Some fields are cut from a longer text at punctuation that a variable of the kind kClock or
  // kUuid can hide, as in ::1:8080. These are their names and those texts. If such a text has such
  // a variable, the template shows neither the value of the field nor whether it has one.
  boost::container::static_vector<FieldView, 3> sources;
  // The time of a request.
  std::string_view time;
  // The part in which name=value is not a logfmt pair, usually because a visitor can write there.
  std::size_t opaque_begin = 0;
  std::size_t opaque_end = 0;

  [[nodiscard]] bool is_request() const {
    return format == LineFormat::kAccess || format == LineFormat::kHaproxy;
  }
  // True if a logfmt pair that begins at this position of the line is not a field.
  [[nodiscard]] bool hides_pair(std::string_view name, std::size_t position) const;
  // Returns the value of an element of `fields`, or an empty view.
  [[nodiscard]] std::string_view find(std::string_view name) const;
  // Calls `accept` for all fields, including the extension, until it returns true, and returns
  // whether it did. The value is valid during the call.
  bool any_field(FunctionRef<bool(std::string_view name, std::string_view value)> accept) const;
  // The same, but the values keep the escapes of CEF, and point into the line.
  bool any_written_field(
      FunctionRef<bool(std::string_view name, std::string_view value)> accept) const;
};

// Returns nothing if the first line of `text` has none of the formats.
[[nodiscard]] std::optional<FormattedLine> parse_line_format(std::string_view text);

// Returns texts of which a line, and its template, contains at least one if FormattedLine::fields
// has this name. Empty if no format has the name.
[[nodiscard]] std::vector<std::string_view> format_markers(std::string_view name);

// Returns the length of what a logger has written before the text of a line: the time, the level,
// and the thread and logger around them. 0 if there is no such header.
[[nodiscard]] std::size_t header_bytes(std::string_view line);

}  // namespace lignum::storage
