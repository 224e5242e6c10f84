#pragma once

// The validated options of `logctl follow`.

#include <optional>
#include <string>
#include <vector>

#include "cli/input/multiline.h"
#include "net/client/ingest/record_parser.h"

namespace lignum::cli {

// Which part of the journal of systemd `follow` reads.
struct JournalOptions {
  // With its subfolders. Empty: the journal of this machine.
  std::string directory;
  // Names or patterns with *, ? and [...]. Empty: all.
  std::vector<std::string> units;
  // For the messages. A journal field gives way to a field of this name.
  ingest::InputOptions input;
  // For lines that a program wrote to its output.
  JoinRule rule;
  // Also the fields that journald and logging libraries add to every entry.
  bool all_fields = false;
};

struct FollowOptions {
  std::string stream;
  // Absolute, as in find_files().
  std::vector<std::string> patterns;
  // As in is_excluded().
  std::vector<std::string> excluded;
  std::optional<JournalOptions> journal;
  ingest::InputOptions input;
  JoinRule rule;
  std::string compression = "none";
  // Empty: default_state_path().
  std::string state_file;
  bool create = false;
  bool from_end = false;
  bool once = false;
};

}  // namespace lignum::cli
