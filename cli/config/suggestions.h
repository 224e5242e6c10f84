#pragma once

// Explains wrong words of a command line.

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"

namespace CLI {  // NOLINT(readability-identifier-naming): CLI11 is called so
class App;
}

namespace lignum::cli {

// The innermost verb that `words` name, and the index of the first word after it. Flags and their
// values are skipped.
struct VerbPlace {
  const CLI::App* verb = nullptr;
  std::size_t next = 0;
};
[[nodiscard]] VerbPlace verb_place(const CLI::App& app, const std::vector<std::string>& words);

[[nodiscard]] std::vector<std::string> names_of_verbs(const CLI::App& app);
// Returns the "--long" flags of the verb and of the verbs above it.
[[nodiscard]] std::vector<std::string> names_of_flags(const CLI::App& app);

// Returns kInvalidArgument with a message that names the first unknown verb or flag and a similar
// known one. If all are known, it contains `message`.
[[nodiscard]] Error refuse_words(const CLI::App& app, const std::vector<std::string>& words,
                                 std::string_view message);

}  // namespace lignum::cli
