#pragma once

// The validated options of `logctl follow`.

#include <optional>
#include <string>
#include <vector>

#include "cli/input/multiline.h"
#include "net/client/ingest/record_parser.h"

namespace lignum::cli {

// Selects the part of the systemd journal that `follow` reads.
struct JournalOptions {
  // Includes subdirectories. Empty: the system journal.
  std::string directory;
  // Names or patterns with *, ? and [...]. Empty: all.
  std::vector<std::string> units;
  // How messages are parsed. These fields override journal fields of the same name.
  ingest::InputOptions input;
  // Applies to lines that a program wrote to its standard output or error.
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
