#pragma once

// Access to the independent oracle: test cases from another Raft implementation, which is not part
// of this project. If its directory is absent, the tests that need it are skipped with a message.

#include <filesystem>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "tests/conformance/datadriven.h"

namespace lignum::conformance {

inline constexpr std::string_view kOracleAbsent =
    "LIGNUM_ORACLE_DIR is not set: the data of the independent oracle is elsewhere";

// Returns the oracle's data directory, or std::nullopt if LIGNUM_ORACLE_DIR is not set.
[[nodiscard]] std::optional<std::filesystem::path> oracle_directory();

struct OracleFile {
  std::string name;
  std::vector<Block> blocks;
};

// Returns every script in one of the oracle's directories, by name. Fails with kIo if there is
// none, or with kInvalidArgument like parse_blocks().
Result<std::vector<OracleFile>> read_oracle_files(const std::filesystem::path& directory);

}  // namespace lignum::conformance
