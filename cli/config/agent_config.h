#pragma once

// The syntax of the file of `logctl follow --config`: TOML with one [[input]] table for each input.
// The keys are the flags of `follow`, so that command gives them their meaning.

#include <cstdint>
#include <string>
#include <vector>

#include "raft/base/error.h"

namespace lignum::cli {

struct InputSetting {
  enum class Type : std::uint8_t { kBoolean, kText, kList };

  // "FILE:LINE", for messages.
  std::string location;
  std::string key;
  Type type = Type::kText;
  // As on a command line. There is exactly one, except in a list.
  std::vector<std::string> values;
};

struct InputTable {
  // "FILE:LINE" of the table's header.
  std::string location;
  std::vector<InputSetting> settings;
};

// Returns at least one input, in the order of the file. Every error is kInvalidArgument, and names
// the file and, if there is one, the line.
[[nodiscard]] Result<std::vector<InputTable>> read_agent_config(const std::string& path);

}  // namespace lignum::cli
