#pragma once

// The options of each verb, as plain values. command_line.cc creates them.

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "cli/commands/bench.h"
#include "cli/config/cluster_access.h"
#include "cli/input/multiline.h"
#include "cli/output/record_printer.h"
#include "cli/output/terminal.h"
#include "cli/commands/verify.h"
#include "net/client/client.h"
#include "net/intake/record_input.h"
#include "net/text/quantity_text.h"

namespace lignum::cli {

struct GlobalOptions {
  AccessWords words;
  // What follows from `words` and the configuration file.
  ClusterAccess access;
  std::chrono::milliseconds timeout{10000};
  ColorChoice color = ColorChoice::kAuto;
  bool quiet = false;
  // Of the times that are printed.
  Zone zone = Zone::kLocal;
};

struct AppendOptions {
  std::string stream;
  std::vector<std::string> files;  // empty or "-": standard input
  intake::InputOptions input;
  JoinRule rule;
  std::string compression = "none";
  std::size_t batch_bytes = std::size_t{256} << 10;
  std::chrono::microseconds linger{0};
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

// Which part of the journal of systemd `follow` reads.
struct JournalOptions {
  // With its subfolders. Empty: the journal of this machine.
  std::string folder;
  // Names or patterns with *, ? and [...]. Empty: all.
  std::vector<std::string> units;
  // For the messages. A journal field gives way to a field of this name.
  intake::InputOptions input;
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
  intake::InputOptions input;
  JoinRule rule;
  std::string compression = "none";
  // Empty: default_state_path().
  std::string state_file;
  bool create = false;
  bool from_end = false;
  bool once = false;
};

// Options of `read` and `tail`.
struct ReadOptions {
  std::vector<std::string> streams;
  TailStart start;
  bool follow = false;
  std::optional<TimeUs> until;
  // Exclusive; read STREAM/SHARD only.
  std::optional<std::uint64_t> to_offset;
  // Print at most this many records.
  std::optional<std::uint64_t> count_max;
  // Of the records that exist now, print only the last ones, at most this many.
  std::optional<std::uint64_t> last_max;
  // Print only records that match this valid query. Empty: all.
  std::string query;
  // Print only records whose own time is at or after this. Does not count after a cursor.
  std::optional<TimeUs> event_since;
  std::optional<std::string> highlight;
  // Also print the records around a match.
  ContextSize context;
  // From the newest record to the oldest. Not with follow or a cursor.
  bool reverse = false;
  // In the order of event times, not of appends. Not with follow, a cursor, context or to_offset;
  // the start is not kLast.
  bool by_event_time = false;
  PrintOptions print;
  std::optional<std::string> cursor_file;
  bool show_cursor = false;
  bool skip_gaps = false;
};

// Options of `count`.
struct CountOptions {
  // Which records: streams, start, until, query and skip_gaps.
  ReadOptions records;
  CountBy by;
  ListFormat format = ListFormat::kTable;
};

struct StreamsCreateOptions {
  std::string stream;
  StreamOptions settings;
  ListFormat format = ListFormat::kTable;
};
struct StreamsListOptions {
  ListFormat format = ListFormat::kTable;
};
struct StreamsDescribeOptions {
  std::string stream;
  ListFormat format = ListFormat::kTable;
};
struct StreamsSetOptions {
  std::string stream;
  StreamChanges changes;
  ListFormat format = ListFormat::kTable;
};
struct StreamsTrimOptions {
  std::string stream;        // or STREAM/SHARD
  std::uint64_t before = 0;  // an offset; used if there is no time
  std::optional<TimeUs> before_time = std::nullopt;
  bool yes = false;
  bool dry_run = false;
};
struct StreamsDeleteOptions {
  std::string stream;
  bool yes = false;
  bool dry_run = false;
};
struct ConsumersListOptions {
  ListFormat format = ListFormat::kTable;
};
struct ConsumersDescribeOptions {
  std::string name;
  ListFormat format = ListFormat::kTable;
};
struct ConsumersSeekOptions {
  ConsumerSeek seek;
  // Used if there is no cursor file.
  TailStart to;
  std::optional<std::string> cursor_file;
  ListFormat format = ListFormat::kTable;
};
struct ConsumersDeleteOptions {
  std::string name;
  bool yes = false;
  bool dry_run = false;
};
struct ShardsListOptions {
  // Empty: all streams.
  std::string stream;
  std::optional<ShardNumber> shard{};
  ListFormat format = ListFormat::kTable;
};
struct ShardsMoveOptions {
  std::string stream;
  ShardNumber shard;
  GroupId to;
};
struct BalanceOptions {
  // Empty: only show.
  std::optional<bool> on;
  bool dry_run = false;
  ListFormat format = ListFormat::kTable;
};
struct StatOptions {
  ListFormat format = ListFormat::kTable;
};
struct ClusterStatusOptions {
  ListFormat format = ListFormat::kTable;
  // Show it again and again until interrupted.
  bool watch = false;
};
struct ClusterWatchOptions {
  ListFormat format = ListFormat::kTable;
};
// What follows from the cluster's token.
enum class ClusterKey : std::uint8_t { kCertificate, kPublicKey };
struct ClusterKeyOptions {
  ClusterKey what = ClusterKey::kCertificate;
};
// verify --cluster.
struct ClusterVerifyOptions {
  ListFormat format = ListFormat::kTable;
};
enum class NodeChange : std::uint8_t { kDrain, kUndrain, kRemove };
struct NodeChangeOptions {
  NodeChange change = NodeChange::kDrain;
  std::uint32_t node = 0;
  // Only print what would move.
  bool dry_run = false;
};
struct GroupsAddOptions {
  std::uint32_t count = 0;
};
// Rules and rates of a user. Absent rates stay as they are; 0: no limit.
struct UserSettings {
  std::vector<AccessRule> rules;
  std::optional<std::uint64_t> write_rate;
  std::optional<std::uint64_t> read_rate;
  // As in User.
  std::optional<std::uint32_t> search_cpu;
  std::optional<std::uint32_t> max_shards;
};
struct UsersAddOptions {
  std::string user;
  UserSettings settings;
};
struct UsersSetOptions {
  std::string user;
  UserSettings settings;
  // Rules to take away.
  std::vector<AccessRule> revoked;
};
struct UsersListOptions {
  ListFormat format = ListFormat::kTable;
};
struct UsersRemoveOptions {
  std::string user;
  bool yes = false;
};
struct KeyAddOptions {
  std::string user;
};
struct KeyRemoveOptions {
  std::string user;
  std::uint32_t number = 0;
  bool yes = false;
};
struct LoginOptions {
  std::string context;  // empty: the current one
};
struct LogoutOptions {
  std::string context;  // empty: the current one
};
struct WhoamiOptions {};
// The URL of each is where the backups are.
struct BackupCreateOptions {
  std::string url;
  // The file of backup keys. Empty: the backup is not encrypted.
  std::string key_file{};
  // Bytes of records per second; 0: no limit. Empty: the default.
  std::optional<std::uint64_t> rate;
  // Older backups are deleted afterwards. Empty: none.
  std::optional<std::chrono::milliseconds> keep;
  ListFormat format = ListFormat::kTable;
};
// The keys for reading backups, in addition to the cluster key of the login or token.
struct BackupReadKeys {
  // Public keys of trusted clusters.
  std::vector<std::string> clusters;
  // The file of backup keys; may be empty.
  std::string key_file;
};
struct BackupListOptions {
  std::string url;
  BackupReadKeys keys{};
  ListFormat format = ListFormat::kTable;
};
struct BackupVerifyOptions {
  std::string url;
  BackupReadKeys keys{};
  ListFormat format = ListFormat::kTable;
};
struct BackupKeyOptions {};
struct BackupRemoveOptions {
  std::string url;
  std::string cluster;
  bool yes = false;
};
struct LogLevelOptions {
  std::string level;
};
struct VersionOptions {
  ListFormat format = ListFormat::kTable;
};
struct CompletionOptions {
  std::string shell;
};
struct CompleteOptions {
  std::vector<std::string> words;
};

enum class ContextAction : std::uint8_t { kList, kUse, kAdd, kShow, kRemove };
struct ContextOptions {
  ContextAction action = ContextAction::kList;
  std::string name;  // kShow: empty means the current one
  std::string endpoints;
  ListFormat format = ListFormat::kTable;
};

using Verb =
    std::variant<AppendOptions, FollowOptions, ReadOptions, CountOptions, StreamsCreateOptions,
                 StreamsListOptions, StreamsDescribeOptions, StreamsSetOptions, StreamsTrimOptions,
                 StreamsDeleteOptions, StatOptions, ClusterStatusOptions, ClusterWatchOptions,
                 ClusterVerifyOptions, NodeChangeOptions, GroupsAddOptions, LogLevelOptions,
                 VersionOptions, CompletionOptions, CompleteOptions, ContextOptions,
                 BenchAppendOptions, BenchLimitOptions, BenchReadOptions, VerifyOptions,
                 UsersAddOptions, UsersSetOptions, UsersListOptions, UsersRemoveOptions,
                 KeyAddOptions, KeyRemoveOptions, LoginOptions, LogoutOptions, WhoamiOptions,
                 ClusterKeyOptions, BackupCreateOptions, BackupListOptions, BackupVerifyOptions,
                 BackupKeyOptions, BackupRemoveOptions, ConsumersListOptions,
                 ConsumersDescribeOptions, ConsumersSeekOptions, ConsumersDeleteOptions,
                 ShardsListOptions, ShardsMoveOptions, BalanceOptions>;

struct CommandLine {
  GlobalOptions global;
  Verb verb;
};

}  // namespace lignum::cli
