#pragma once

// The validated options of `logctl follow`, the agent that ships log files and the systemd journal
// to a stream. The command line parser fills them in, and run_follow() uses them.

#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "cli/agent/agent_monitor.h"
#include "cli/agent/followed_file.h"
#include "cli/input/multiline.h"
#include "net/ingest/record_parser.h"

namespace lignum::cli {

// Selects the part of the systemd journal that `follow` reads.
struct JournalOptions {
  // Includes subdirectories. Empty: the system journal.
  std::string directory;
  // The systemd units to read, as names or patterns with *, ? and [...]. Empty: all units.
  std::vector<std::string> units;
  // How messages are parsed. A field that results from parsing overrides a journal field of the
  // same name.
  ingest::InputOptions input;
  // Which consecutive entries form one record. It applies only to lines that a program wrote to its
  // standard output or error.
  JoinRule rule;
  // Also stores the fields that journald and logging libraries add to every entry.
  bool all_fields = false;
};

struct FollowOptions {
  // The stream to append to, or a template (storage/text/stream_template.h).
  std::string stream;
  // Absolute glob patterns of the files to read. They may also use {a,b} and **.
  std::vector<std::string> patterns;
  // Glob patterns of the files to skip. A pattern with a slash matches the full path; any other
  // matches the file name.
  std::vector<std::string> excluded;
  // Set if the journal is read too.
  std::optional<JournalOptions> journal;
  // How a line of a file is parsed into a record.
  ingest::InputOptions input;
  // Which consecutive lines of a file form one record, as in a stack trace.
  JoinRule rule;
  // The batch codec: none, gzip, snappy, lz4 or zstd.
  std::string compression = "none";
  // The limit on unacknowledged records. It can be small, because unread data stays in the files.
  std::size_t buffer_bytes_max = std::size_t{16} << 20;
  // The file that stores the read positions between runs. Empty: default_state_path().
  std::string state_file;
  // Creates the stream if it does not exist.
  bool create = false;
  // Skips what the files contain when they are followed for the first time.
  bool from_end = false;
  // Exits at the end of the input instead of waiting for more.
  bool once = false;
  // The name of this input in a configuration file, or empty. Such an input waits while its stream
  // is missing or refuses appends, because the process keeps running for the other inputs.
  std::string name;
  // The number of inputs among which the descriptors of the process are divided.
  std::size_t input_count = 1;
  // The Kubernetes node whose pods write the files. Empty: records get no metadata of pods.
  std::string kubernetes_node;
  // Set by run_input() if there is such a node.
  DescribeSource describe;
  // Shared by all inputs of the process. Never null.
  std::shared_ptr<AgentMonitor> monitor = std::make_shared<AgentMonitor>();
};

}  // namespace lignum::cli
