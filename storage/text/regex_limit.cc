#include "storage/text/regex_limit.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <string_view>

#include "raft/base/error.h"

namespace lignum {

namespace {

// Removes the leading digits of `text`. RE2 itself refuses a count above 1,000.
std::size_t take_repetition_count(std::string_view& text) {
  constexpr std::size_t kCountMax = 1000;
  std::size_t count = 0;
  for (; !text.empty() && text.front() >= '0' && text.front() <= '9'; text.remove_prefix(1)) {
    count = std::min(10 * count + static_cast<std::size_t>(text.front() - '0'), kCountMax);
  }
  return count;
}

// Returns MAX - MIN if `text` begins with "MIN,MAX}", and otherwise zero.
std::size_t optional_copies(std::string_view text) {
  const std::size_t least = take_repetition_count(text);
  if (!text.starts_with(',')) return 0;
  text.remove_prefix(1);
  const std::size_t most = take_repetition_count(text);
  return text.starts_with('}') && most > least ? most - least : 0;
}

}  // namespace

Result<void> check_regex_repetitions(std::string_view pattern) {
  // RE2 merges adjacent repetitions, and then needs quadratic time that cannot be interrupted:
  // 30 ms for 4,000 optional copies, and 400 ms for 15,000. It does not merge the copies of a
  // repeated group, so the count of a group does not multiply those inside it.
  constexpr std::size_t kOptionalMax = 4000;
  // Character classes and quoted texts are read like the rest, which can only count too much.
  std::size_t copies = 0;
  for (std::size_t at = 0; at < pattern.size(); ++at) {
    if (pattern[at] == '\\' || pattern.substr(at).starts_with("(?")) {
      ++at;
    } else if (pattern[at] == '?') {
      ++copies;
    } else if (pattern[at] == '{') {
      copies += optional_copies(pattern.substr(at + 1));
    }
  }
  if (copies <= kOptionalMax) return {};
  return fail(Errc::kInvalidArgument,
              fmt::format("the pattern has {} optional repetitions, but at most {} are allowed; "
                          "write * or + instead of large counts",
                          copies, kOptionalMax));
}

}  // namespace lignum
