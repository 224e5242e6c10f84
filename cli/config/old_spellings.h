#pragma once

// The former names of commands and flags, which scripts may still use.
//
// The commands declare only the listed names, so help, completion and error messages never show an
// old one. The arguments are translated before they are parsed.

#include <array>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace CLI {  // NOLINT(readability-identifier-naming): third-party name
class App;
}

namespace lignum::cli {

// `old` is accepted wherever `listed` is. An old short flag must be one that takes a value.
struct OldSpelling {
  std::string_view old;
  std::string_view listed;
};

// Never remove a row (docs/operating/upgrading.md).
inline constexpr std::array<OldSpelling, 8> kOldSpellings = {{
    {.old = "create", .listed = "add"},
    {.old = "delete", .listed = "rm"},
    {.old = "--priority", .listed = "--level"},
    {.old = "-p", .listed = "--level"},
    {.old = "--columns", .listed = "--fields"},
    {.old = "--expire", .listed = "--expires"},
    {.old = "--dir", .listed = "--baseline-dir"},
    {.old = "-d", .listed = "--baseline-dir"},
}};

// Returns `arguments` with each old command and flag replaced by the one that `app` declares.
// Values and positional arguments are unchanged, even if they look like an old spelling.
[[nodiscard]] std::vector<std::string> with_listed_spellings(
    const CLI::App& app, const std::vector<std::string>& arguments);

// Like closest_match(), but a typo in an old spelling also finds its replacement in `listed`.
[[nodiscard]] std::optional<std::string> closest_spelling(std::string_view word,
                                                          const std::vector<std::string>& listed);

}  // namespace lignum::cli
