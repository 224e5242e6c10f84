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
#include <string>
#include <string_view>
#include <vector>

namespace lignum::query {

// A template covers the first line of a message, up to this many tokens and bytes of template.
inline constexpr std::size_t kTemplateTokensMax = 100;
inline constexpr std::size_t kTemplateBytesMax = 1024;

// Returns the template of any bytes, in an encoding that only PatternClusterer reads. Pure.
[[nodiscard]] std::string message_template(std::string_view message);
// True if PatternClusterer can read `encoded`, which may be any bytes.
[[nodiscard]] bool is_template(std::string_view encoded);

// Assigns templates to patterns. The result depends on their order; add the most frequent first.
// Used by one thread.
class PatternClusterer {
 public:
  // A template joins a pattern that has the same number of tokens, the same first token, and at
  // least this share of equal tokens.
  static constexpr std::size_t kSimilarityPercent = 70;
  // A template is compared with at most this many patterns, the oldest ones.
  static constexpr std::size_t kCandidatesMax = 100;

  // Returns the number of the template's pattern, which it may generalize. Patterns are numbered
  // from 0 in the order of their creation.
  [[nodiscard]] std::size_t add(std::string_view encoded);

  // Returns the pattern for display. It ends with " ..." if its messages continue.
  [[nodiscard]] std::string text(std::size_t pattern) const;
  // Returns an anchored RE2 expression that matches every message of the pattern. It can be put
  // between double quotes in a query without further escaping, and contains no single quote.
  [[nodiscard]] std::string regex(std::size_t pattern) const;

 private:
  // Encoded like templates.
  std::vector<std::string> patterns_;
  // The candidates for each combination of first token and spacing.
  std::map<std::string, std::vector<std::size_t>> candidates_;
};

}  // namespace lignum::query
