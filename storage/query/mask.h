#pragma once

// Replaces secrets in log text with "***", for `--mask` of `logctl append` and `logctl follow`,
// and for the stage `mask`. docs/cli-reference.md describes the rules from the user's side.

#include <cstddef>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"

namespace re2 {  // NOLINT(readability-identifier-naming): third-party name
class RE2;
}

namespace lignum::query {

// A set of RE2 patterns. Each replaces what its capturing groups match, or the whole match if no
// group takes part in it. All patterns see the original text, so their order does not matter. ^ and
// $ match at every line. Immutable and thread-safe.
class Mask {
 public:
  static constexpr std::string_view kReplacement = "***";

  // kInvalidArgument for a pattern that is not valid RE2, matches the empty string, or repeats a
  // capturing group, of which RE2 reports only the last repetition. A pattern is compiled twice,
  // and each copy may use `bytes_max` of memory.
  [[nodiscard]] static Result<std::shared_ptr<const Mask>> compile(
      std::span<const std::string> patterns, std::size_t bytes_max = std::size_t{8} << 20);

  // Called before each search, with an estimate of the temporary memory. If it returns false, the
  // result is not completely masked and must be discarded.
  using Check =
      std::function<bool(const re2::RE2& pattern, std::size_t text_bytes, std::size_t memory)>;
  // So many passes over a text cost about as much as any pattern that matches at each of its bytes.
  static constexpr std::size_t kRescansMax = 100;
  // Returns a copy for patterns or texts that are not trusted. A pattern such as a.*b|a reads the
  // rest of the text again for each match. Once it may have read the text kRescansMax times, the
  // copy masks all that remains, and appends a note. It is as thread-safe as `check`.
  [[nodiscard]] Mask with_check(Check check) const;

  [[nodiscard]] std::string text(std::string_view text) const;
  // Masks the value of a field. Patterns see it alone, as name=value and as "name":"value".
  [[nodiscard]] std::string field(std::string_view name, std::string_view value) const;
  // Masks each member of a JSON object like a field, at any depth and with its escapes decoded. The
  // result is valid JSON if `text` is, and has the same bytes outside the changed strings and
  // numbers. Anything but a valid object is also masked as text.
  [[nodiscard]] std::string json(std::string_view text) const;

  // The bytes [begin, end) to replace, and the match that they are part of.
  struct Range {
    std::size_t begin = 0;
    std::size_t end = 0;
    std::size_t match_begin = 0;
    std::size_t match_end = 0;
    // The search has stopped here because of kRescansMax.
    bool is_rest = false;
  };
  // Returns what text() would replace, in no particular order.
  [[nodiscard]] std::vector<Range> find(std::string_view text) const;
  // The size of the largest pattern, in RE2 instructions.
  [[nodiscard]] int instructions_max() const;

 private:
  friend class FragmentMasker;
  class JsonRewriter;

  struct Pattern {
    std::shared_ptr<const re2::RE2> utf8;
    // Matches bytes that are not UTF-8, at which \S and . would otherwise stop. May be null.
    std::shared_ptr<const re2::RE2> latin1;
    // Set if the pattern may read a text repeatedly: bytes beyond which no attempt continues.
    std::optional<std::string> stops;
  };
  // How a member is written in its object.
  struct MemberSyntax {
    std::string_view colon = ":";
    std::string_view quote = "\"";
  };

  void add_matches(const re2::RE2& pattern, const std::optional<std::string>& stops,
                   std::string_view text, std::vector<Range>& ranges) const;
  [[nodiscard]] std::string member(std::string_view name, std::string_view value,
                                   MemberSyntax syntax) const;
  [[nodiscard]] static std::string replace(std::string_view text, std::vector<Range> ranges);

  std::vector<Pattern> patterns_;
  Check check_;
};

// Masks a line that arrives in fragments, because it is too long to buffer. The end of each
// fragment is held back, so a match of up to kOverlapBytes is found wherever the line was cut. If a
// longer match reaches the end of a fragment, the rest of the line is omitted. Not thread-safe.
class FragmentMasker {
 public:
  static constexpr std::size_t kOverlapBytes = std::size_t{64} << 10;

  struct Options {
    // The next call has more of the same line.
    bool continues = false;
  };
  // Returns the next part of the masked line.
  [[nodiscard]] std::string add(const Mask& mask, std::string_view fragment, Options options);

 private:
  std::string held_;
  bool omits_rest_ = false;
};

}  // namespace lignum::query
