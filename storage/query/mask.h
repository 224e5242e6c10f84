#pragma once

// Replaces secrets in log text with "***", for `--mask` of `logctl append` and `logctl follow`,
// for the stage `mask`, and for `fields -NAME` in an ingest rule. docs/reference/logctl.md
// describes the rules from the user's side.

#include <cstddef>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "storage/query/condition.h"
#include "storage/query/secret_scanner.h"

namespace re2 {  // NOLINT(readability-identifier-naming): third-party name
class RE2;
}

namespace lignum::query {

// A set of RE2 patterns. Each replaces what its capturing groups match, or the whole match if no
// group takes part in it. All patterns see the original text, so their order does not matter. ^ and
// $ match at every line. They also see each value that secret_scanner.h finds, alone and behind its
// name. Immutable and thread-safe.
class Mask final : private SecretSelector {
 public:
  static constexpr std::string_view kReplacement = kMaskedText;

  // kInvalidArgument for a pattern that is not valid RE2, matches the empty string, or repeats a
  // capturing group, of which RE2 reports only the last repetition. A pattern is compiled twice,
  // and each copy may use `bytes_max` of memory.
  [[nodiscard]] static Result<std::shared_ptr<const Mask>> compile(
      std::span<const std::string> patterns, std::size_t bytes_max = std::size_t{8} << 20);
  // Returns a mask without patterns, which replaces every value whose name meets a condition. The
  // name may be nested, or be spelled as a label: `pin` and `user_pin` both select a.user.pin.
  [[nodiscard]] static std::shared_ptr<const Mask> of_names(std::vector<Condition> names);

  // Called before each search, with an estimate of the temporary memory. If it returns false, the
  // result is not completely masked and must be discarded. `pattern` is null if only memory is
  // needed.
  using Check =
      CopyableFunction<bool(const re2::RE2* pattern, std::size_t text_bytes, std::size_t memory)>;
  // So many passes over a text cost about as much as any pattern that matches at each of its bytes.
  static constexpr std::size_t kRescansMax = 100;
  // Returns a copy for patterns or texts that are not trusted. A pattern such as a.*b|a reads the
  // rest of the text again for each match. Once it may have read the text kRescansMax times, the
  // copy masks all that remains, and appends a note. It is as thread-safe as `check`.
  [[nodiscard]] Mask with_check(Check check) const;

  // Masks the value of a field. If that is valid JSON, no match spans two of its members, so it
  // stays valid unless its own name is selected.
  [[nodiscard]] std::string field(std::string_view name, std::string_view value) const;
  // The same for a text without a name.
  [[nodiscard]] std::string json(std::string_view text) const { return field({}, text); }
  // Like json(), but the patterns also see valid JSON as one text.
  [[nodiscard]] std::string text(std::string_view text) const;
  // Returns what text() would replace, in no particular order.
  [[nodiscard]] std::vector<Secret> find(std::string_view text) const;
  // The size of the largest pattern, in RE2 instructions.
  [[nodiscard]] int instructions_max() const;

 private:
  struct Pattern {
    std::shared_ptr<const re2::RE2> utf8;
    // Matches bytes that are not UTF-8, at which \S and . would otherwise stop. May be null.
    std::shared_ptr<const re2::RE2> latin1;
    // Set if the pattern may read a text repeatedly: bytes beyond which no attempt continues.
    std::optional<std::string> stops;
  };

  void select_in_text(std::string_view text, std::vector<Secret>& found) const override;
  void select_by_name(const NamedValue& named, std::vector<Secret>& found) const override;
  [[nodiscard]] bool may_use(std::size_t bytes) const override;

  [[nodiscard]] bool has_name(std::string_view path) const;
  // Searches the text `head`, the value and `quote`, for the matches that depend on `head`.
  void select_behind(std::string& head, const NamedValue& named, std::string_view quote,
                     std::vector<Secret>& found) const;
  // These append the matches that begin in the first `bytes` of the text.
  void add_matches(const Pattern& pattern, std::string_view text, std::size_t bytes,
                   std::vector<Secret>& found) const;
  void add_matches(const re2::RE2& pattern, const std::optional<std::string>& stops,
                   std::string_view text, std::size_t bytes, std::vector<Secret>& found) const;

  std::vector<Pattern> patterns_;
  std::vector<Condition> names_;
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
