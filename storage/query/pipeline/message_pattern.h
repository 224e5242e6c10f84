#pragma once

// Reduces log messages to patterns such as `took <*> ms from <*>`, in two steps:
//
// 1. A *template* is one message with a wildcard for each word that contains a digit, or
//    names the day or month of a date. Equal templates can be counted independently on several
//    nodes.
// 2. A *pattern* covers similar templates, as in Drain (He et al., ICWS 2017).
//
// Both consist of tokens. A token ends at white space, and after `=`, `,` and `":`, so that the
// names and values of logfmt and JSON are separate tokens.

#include <cstddef>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "storage/format/level.h"

namespace lignum::query {

// A template covers the first line of a message, up to this many tokens and bytes of template.
inline constexpr std::size_t kTemplateTokensMax = 100;
inline constexpr std::size_t kTemplateBytesMax = 1024;

// Returns the template of any bytes, in an encoding that only PatternClusterer reads. Pure.
[[nodiscard]] std::string message_template(std::string_view message);

struct LineTemplate {
  std::string encoded;
  // The template leaves out the beginning of the line.
  bool has_header = false;
  // The template has the status of an access log, so it may differ for lines that have the same
  // message_template().
  bool is_request = false;
};
// Like message_template(), but skips the time, level, thread and logger, which would make all
// messages look similar. Reduces the line of an access log to its method, path and status. `line`
// must have no color codes. Pure.
[[nodiscard]] LineTemplate line_template(std::string_view line);

// True if PatternClusterer can read `encoded`, which may be any bytes.
[[nodiscard]] bool is_template(std::string_view encoded);

// Assigns templates to patterns. The result depends on their order; add the most frequent first.
// Used by one thread.
class PatternClusterer {
 public:
  // A template joins a pattern that has the same number of tokens, the same first token, the same
  // level, and at least this share of equal tokens, both in all and in an embedded message.
  static constexpr std::size_t kSimilarityPercent = 70;
  // A template is compared with at most this many patterns, the oldest ones.
  static constexpr std::size_t kCandidatesMax = 100;

  // Returns the number of the template's pattern, which it may generalize. Patterns are numbered
  // from 0 in the order of their creation.
  [[nodiscard]] std::size_t add(std::string_view encoded, std::optional<Level> level);

  // Returns the pattern for display. It ends with " ..." if its messages continue.
  [[nodiscard]] std::string text(std::size_t pattern) const;
  // Returns an anchored RE2 expression that matches every message of the pattern. It can be put
  // between double quotes in a query without further escaping, and contains no single quote.
  [[nodiscard]] std::string regex(std::size_t pattern, bool has_header) const;

 private:
  // Encoded like templates.
  std::vector<std::string> patterns_;
  // The candidates for each combination of first token and spacing.
  std::map<std::string, std::vector<std::size_t>> candidates_;
};

}  // namespace lignum::query
