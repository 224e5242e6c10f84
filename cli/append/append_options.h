#pragma once

// The validated options of `logctl append`, which appends files or standard input to a stream.

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "cli/input/multiline.h"
#include "net/ingest/record_parser.h"
#include "raft/base/time.h"

namespace lignum::cli {

struct AppendOptions {
  std::string stream;
  std::vector<std::string> files;  // empty or "-": standard input
  // How the input is split into items, such as lines, and parsed into records.
  ingest::InputOptions input;
  // Which consecutive lines form one record, as in a stack trace.
  JoinRule rule;
  // The batch codec: none, gzip, snappy, lz4 or zstd.
  std::string compression = "none";
  // The maximum size of a batch, and how long to wait for a batch to fill.
  std::size_t batch_bytes = std::size_t{256} << 10;
  Duration linger{};
  // If set, the input is appended as one batch, and only if this is the shard's next offset.
  std::optional<std::uint64_t> expected_offset;
  // A record fails if it is not stored within this time. Empty if --deadline is not given.
  std::optional<std::chrono::milliseconds> deadline;
  // The input is a pipe: append must not end before the program that writes to it.
  bool from_pipe = false;
  // Creates the stream if it does not exist.
  bool create = false;
  // Copies the appended items to standard output.
  bool tee = false;
  // Prints a JSON acknowledgement for each record (-o json).
  bool json_acks = false;
};

// Returns the time within which a record must be stored. While an input pipe is open, append does
// not apply the default.
[[nodiscard]] inline std::chrono::milliseconds deadline_of(const AppendOptions& options) {
  return options.deadline.value_or(std::chrono::seconds(30));
}

}  // namespace lignum::cli
