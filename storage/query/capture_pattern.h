#pragma once

// Patterns that capture named parts of a text: templates such as "<ip> - <_> <path>", and regular
// expressions with named groups. Shared by pipelines (docs/pipelines.md) and LogQL.

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "storage/format/decoded_record.h"

namespace re2 {
class RE2;
}

namespace lignum::query {

// Literal text, and the name of the capture that follows it.
struct PatternPart {
  std::string text;
  std::string name;
  // False for <_>, which only skips text.
  [[nodiscard]] bool is_named() const { return !name.empty() && name != "_"; }
};
// Splits "<ip> - <_>" into its parts. The last part, and only that, has no name. kInvalidArgument
// if two captures have no text between them.
[[nodiscard]] Result<std::vector<PatternPart>> split_pattern(std::string_view pattern);

// A template with named captures. A capture ends at the first occurrence of the literal text after
// it, or at the end of the input if there is none. Immutable; may be used by several threads.
class CapturePattern {
 public:
  // kInvalidArgument if split_pattern() fails, or if `pattern` has no named capture or repeats one.
  [[nodiscard]] static Result<CapturePattern> parse(std::string_view pattern);

  struct Match {
    // The names point into the pattern, and the values into the text.
    std::vector<FieldView> captures;
    // False if some literal text was not found. The last capture then has the rest of the input.
    bool complete = false;
  };
  // Matches at the start of `text`.
  [[nodiscard]] Match match_prefix(std::string_view text) const;
  // Matches at the first occurrence of the pattern's leading literal text.
  [[nodiscard]] Match search(std::string_view text) const;

  // The names of the captures, from left to right.
  [[nodiscard]] std::vector<std::string> names() const;
  [[nodiscard]] const std::vector<PatternPart>& parts() const { return parts_; }

 private:
  explicit CapturePattern(std::vector<PatternPart> parts) : parts_(std::move(parts)) {}

  std::vector<PatternPart> parts_;
};

// Rewrites (?<name>...) to (?P<name>...). Go reads both, but RE2 only since 2023.
[[nodiscard]] std::string with_portable_groups(std::string_view expression);
// kInvalidArgument if `expression` has no named group, or repeats a name.
[[nodiscard]] Result<void> check_group_names(const re2::RE2& expression);

}  // namespace lignum::query
