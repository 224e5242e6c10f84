#pragma once

// The validated options of `logctl append`.

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "cli/input/multiline.h"
#include "net/client/ingest/record_parser.h"
#include "raft/base/time.h"

namespace lignum::cli {

struct AppendOptions {
  std::string stream;
  std::vector<std::string> files;  // empty or "-": standard input
  ingest::InputOptions input;
  JoinRule rule;
  std::string compression = "none";
  std::size_t batch_bytes = std::size_t{256} << 10;
  Duration linger{};
  std::optional<std::uint64_t> expected_offset;
  // None if --deadline is not given.
  std::optional<std::chrono::milliseconds> deadline;
  // The input is a pipe: append must not end before the program that writes to it.
  bool from_pipe = false;
  bool create = false;
  bool tee = false;
  bool json_acks = false;
};

// The deadline of a record, except while a pipe is open.
[[nodiscard]] inline std::chrono::milliseconds deadline_of(const AppendOptions& options) {
  return options.deadline.value_or(std::chrono::seconds(30));
}

}  // namespace lignum::cli
