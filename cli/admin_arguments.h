#pragma once

// The arguments of the verbs for users, logins, backups, consumer groups and shards.

#include <optional>
#include <string>
#include <vector>

#include "cli/options.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace CLI {  // NOLINT(readability-identifier-naming): CLI11 is called so
class App;
}

namespace lignum::cli {

// The arguments of `logctl users ...`, `login`, `logout` and `whoami`: declaration, help texts, and
// conversion to options.

// Holds the arguments of one command line between declare() and verb().
struct UserArguments {
  std::string user;
  bool admin = false;
  std::vector<std::string> read, write, manage, group;
  std::vector<std::string> revoked;
  std::optional<std::string> write_rate, read_rate, search_cpu, max_shards;
  std::string key;
  bool yes = false;
  std::string output = "table";
  std::string context;

  // Adds the verbs to `app`, which keeps references to this object.
  void declare(CLI::App& app);
  // Returns the options after `app` has parsed `verb`, one of its verbs above. kInvalidArgument
  // names the wrong flag.
  [[nodiscard]] Result<Verb> verb(const CLI::App& verb) const;
};

// "read app-*, web; write app". "-" if there are no rules.
[[nodiscard]] std::string print_rules(const std::vector<AccessRule>& rules);

// The arguments of `logctl backup ...`.

// Holds the arguments of one command line between declare() and verb().
struct BackupArguments {
  std::string url;
  std::string output = "table";
  std::optional<std::string> rate;
  std::optional<std::string> keep;
  BackupReadKeys keys;
  std::string cluster;
  bool yes = false;

  // Adds the verb to `app`, which keeps references to this object.
  void declare(CLI::App& app);
  // Returns the options after `app` has parsed `backup`.
  [[nodiscard]] Result<Verb> verb(const CLI::App& backup) const;
};

// The arguments of `logctl consumers ...`.

// Holds the arguments of one command line between declare() and verb().
struct ConsumerArguments {
  std::string name;
  std::string stream;  // or STREAM/SHARD
  std::optional<std::string> shard;
  // The positions of `logctl tail`.
  std::optional<std::string> from, since, lines, cursor_file;
  std::string output = "table";
  bool yes = false;
  bool dry_run = false;

  // Adds the verb to `app`, which keeps references to this object.
  void declare(CLI::App& app);
  // Returns the options after `app` has parsed `consumers`. Relative times count from `now`.
  [[nodiscard]] Result<Verb> verb(const CLI::App& consumers, TimeUs now) const;
};

// The arguments of `logctl shards ...` and `logctl balance`, between declare() and verb().
struct ShardArguments {
  std::string stream;  // for a move: STREAM/SHARD
  std::string to;
  std::string state;
  std::string output = "table";
  bool dry_run = false;

  // Adds the verbs to `app`, which keeps references to this object.
  void declare(CLI::App& app);
  // Returns the options after `app` has parsed `parsed`, one of the two.
  [[nodiscard]] Result<Verb> verb(const CLI::App& parsed) const;
};

}  // namespace lignum::cli
