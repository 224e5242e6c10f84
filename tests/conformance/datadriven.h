#pragma once

// A parser for data-driven test scripts in the format of cockroachdb/datadriven:
//
//     # a comment, between blocks only
//     command position key key=value key=(a,b, c)
//     body lines
//     ----
//     expected lines, up to the next empty line or the end
//
// The two-line form of `----`, which allows empty expected lines, is rejected because no script
// uses it. The types are plain values and can be used on any thread.

#include <cstddef>
#include <filesystem>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"

namespace lignum::conformance {

// `key` and `key=()` have no values, `key=value` has one, and `key=(a,b)` has those in the
// parentheses.
struct Argument {
  std::string key;
  std::vector<std::string> values;
};

struct Block {
  // The location of the command, such as "replicate_pause.txt:12".
  std::string place;
  std::string command;
  // In line order. Arguments without a value are positional.
  std::vector<Argument> arguments;
  // Leading and trailing whitespace is removed.
  std::vector<std::string> body;
  // Verbatim.
  std::vector<std::string> expected;

  // Returns the first argument with that key, or null. The result is valid as long as the block.
  [[nodiscard]] const Argument* find(std::string_view key) const;
  // Returns the value of `key=value`, or std::nullopt if the key is absent or does not have exactly
  // one value. The result is valid as long as the block.
  [[nodiscard]] std::optional<std::string_view> value(std::string_view key) const;
};

// Returns the blocks of `text` in order. `name` identifies the source in messages. Fails with
// kInvalidArgument, naming the line that cannot be parsed.
Result<std::vector<Block>> parse_blocks(std::string_view name, std::string_view text);

// Like parse_blocks(), for a file. Fails with kIo if the file cannot be read.
Result<std::vector<Block>> read_blocks(const std::filesystem::path& file);

}  // namespace lignum::conformance
