// `logctl streams`: creates, lists, describes, changes, trims and deletes streams.

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <map>
#include <memory>
#include <optional>
#include <ranges>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/apply/data_loss.h"
#include "cli/apply/kinds.h"
#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/commands/streams_trim.h"
#include "cli/config/flag_value.h"
#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "net/client/admin/admin_json.h"
#include "net/client/client.h"
#include "net/client/proto_convert.h"
#include "net/client/tail/stream_selector.h"
#include "net/routing/stream_route.h"
#include "net/routing/stream_setting_table.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/text/stream_settings_text.h"
#include "storage/text/units.h"

namespace lignum::cli {

namespace {

constexpr const char* kStreamsHelp = R"(
A stream is a named log. It consists of shards; records with the same key are in one shard and keep
their order.

Examples:
  logctl streams add app --shards 8 --retention 30d
  logctl streams ls -o json
  logctl streams describe app           # groups, offsets and sizes of its shards
  logctl streams set app --retention 1d
  logctl streams trim app --before 2h   # deletes the records older than two hours
  logctl streams rm app
  logctl streams undo app               # returns it, or cancels a lower retention)";

constexpr const char* kStreamsCreateHelp = R"(
Examples:
  logctl streams add app --shards 8 --retention 30d --retention-bytes 100GiB
  logctl streams add prices --compact

The oldest records are deleted when they are older than --retention, or when the stream is larger
than --retention-bytes.
--evict after:6h also lets a node that is above its disk limit (logd --limits-disk) delete records
that are at least six hours old.
For --local-retention and --divert, see 'logctl streams set --help'.

With --compact, every record needs a key, and may be removed once a later record with its key is an
hour old (--config min.compaction.lag.ms=...). A compacted stream stays compacted.
If the stream exists with the same settings, create succeeds. If it has other settings, the exit
status is 6; change them with 'logctl streams set'.)";

constexpr const char* kStreamsSetHelp = R"(
Changes only the specified settings. A lower retention that would delete records is pending for 24
hours (streams.undo_window in 'logctl settings'), and 'logctl streams undo' cancels it. --now skips
that wait, and so does the topic setting retention.ms. A change that may delete records and cannot
be undone asks for confirmation.

A pattern such as 'k8s-*' changes all existing streams that match. For streams that are created
later, see 'logctl policies'.

--local-retention moves older records from the disks to the nodes' backup location (backup.url),
where reads and searches still find them. That location then has their only copy. Read
docs/operating/tiering.md first. 'forever' offloads no further records, and does not make a stream
tiered. 'off' makes a stream without offloaded records an ordinary one again.

--divert pushes lets Loki, OTLP and Elasticsearch requests avoid a shard that has lost its quorum. A
request that is retried during such an outage may be stored twice. With 'never', it waits instead.

--shards adds shards while the stream is in use; they cannot be removed again. Existing records stay
where they are, and keys then map to other shards. 'logctl read' and 'logctl tail' still return the
records of each key in order, unless a Kafka client has written them. Kafka consumers may get them
out of order across the change, as in Kafka.

Examples:
  logctl streams set app --retention 1d
  logctl streams set app --retention forever --retention-bytes 10GiB
  logctl streams set app --retention 365d --local-retention 7d
  logctl streams set app --shards 12
  logctl streams set 'k8s-*' --retention 3d --dry-run
  logctl streams set prices --config min.compaction.lag.ms=60000
  logctl streams set app --evict never   # keep its records even if the disk fills)";

constexpr const char* kStreamsTrimHelp = R"(
Permanently deletes the oldest records: those appended before a time, or those below an offset in
one shard. Shows their number and prompts for the stream name. If standard input is not a
terminal, --yes is required.

Examples:
  logctl streams trim app --before 7d --dry-run
  logctl streams trim app --before 2026-11-23T10:00:00Z
  logctl streams trim app/0 --before 1000 --yes

An offset past the end of the shard is refused (exit status 6). An offset at its start or below
deletes nothing. Trimming the audit log, __audit, requires the cluster token.)";

constexpr const char* kStreamsDeleteHelp = R"(
Deletes a stream: it disappears, and its name is free. Its records stay on the disks for 24 hours
(streams.undo_window in 'logctl settings'), during which 'logctl streams undo' returns it. --now
purges them at once. Prompts for the stream name. If standard input is not a terminal, --yes is
required.

Examples:
  logctl streams rm app
  logctl streams rm app --now --yes
  logctl streams rm app~4718592 --now   # purges a stream that is already deleted)";

constexpr const char* kStreamsUndoHelp = R"(
Cancels the lower retention that is pending for a stream, or returns a deleted stream with its
records, offsets and consumer groups. 'logctl streams ls --deleted' lists the deleted streams, which
are called NAME~ID.

A log input creates its stream again within seconds. --replace then deletes that new stream, whose
records stay readable under its NAME~ID until it is purged.

Examples:
  logctl streams undo app
  logctl streams undo app~4718592 --replace)";

struct StreamsCreateOptions {
  std::string stream;
  net::StreamSettings settings;
  ListFormat format = ListFormat::kTable;
};

struct StreamsListOptions {
  ListFormat format = ListFormat::kTable;
  bool deleted = false;
};

struct StreamsDescribeOptions {
  std::string stream;
  ListFormat format = ListFormat::kTable;
  WallTime now{};
};

struct StreamsSetOptions {
  std::string stream;
  net::StreamSettings settings;
  bool skips_wait = false;
  ListFormat format = ListFormat::kTable;
  bool yes = false;
  bool dry_run = false;
  WallTime now{};

  [[nodiscard]] StreamChanges changes() const {
    StreamChanges changes = net::stream_changes(settings);
    changes.now = skips_wait;
    return changes;
  }
};

struct StreamsDeleteOptions {
  std::string stream;
  bool yes = false;
  bool dry_run = false;
  bool now = false;
};

struct StreamsUndoOptions {
  std::string stream;
  bool replace = false;
};

namespace json = boost::json;
using std::chrono::milliseconds;

std::string retention_text(const StreamDescription& stream) {
  if (is_compacted_stream(stream)) return "newest per key";
  std::string text = stream.retention ? exact_retention_period(*stream.retention) : "forever";
  if (stream.retention_bytes) text += ", " + human_bytes(*stream.retention_bytes);
  if (stream.local_retention)
    text += fmt::format(" ({} local)", age_limit_text(stream.local_retention->count()));
  return text;
}

bool has_pending_limits(const StreamDescription& stream) {
  return stream.pending && !net::is_deleted_name(stream.name);
}

// A disk limit deletes no records of a tiered stream, whatever its policy.
std::string eviction_in_effect(const StreamDescription& stream) {
  return stream.local_retention ? "never (tiered)"
                                : eviction_policy_text(stream.evict_after.value_or(kNeverEvict));
}

std::string_view divert_suffix(const StreamDescription& stream) {
  return stream.divert_pushes ? ", divert pushes" : "";
}

// Rejects STREAM/SHARD for commands that apply to a whole stream.
Result<void> refuse_shard(const std::string& name) {
  const std::size_t slash = name.find('/');
  if (slash == std::string::npos) return {};
  return fail(Errc::kInvalidArgument, fmt::format("'{}': name the stream without its shard: {}",
                                                  name, name.substr(0, slash)));
}

std::string describe_delete(const StreamDescription& stream, bool is_final) {
  std::uint64_t records = 0;
  std::vector<std::uint32_t> silent;
  for (const auto& shard : stream.shards) {
    if (shard.unavailable) silent.push_back(shard.number.value());
    records += shard.records();
  }
  const std::string start = fmt::format(
      "Deleting stream {} {} ", stream.name,
      is_final ? "permanently deletes" : "stops its readers and writers, and later purges");
  if (silent.empty()) {
    return start + "its " + with_count(records, "record");
  }
  return start +
         fmt::format(
             "all its records; their number is unknown, because shard{} {} cannot be reached now",
             silent.size() == 1 ? "" : "s", fmt::join(silent, ", "));
}

std::string bytes_flag(std::int64_t bytes) {
  if (bytes < 0) return "unlimited";
  std::string_view unit = "B";
  for (const std::string_view next : {"KiB", "MiB", "GiB"}) {
    if (bytes % 1024 != 0) break;
    bytes /= 1024;
    unit = next;
  }
  return fmt::format("{}{}", bytes, unit);
}
std::string flag_text(const net::StreamSettingDef& def, std::int64_t value) {
  return def.print == size_limit_text ? bytes_flag(value) : def.print(value);
}

// Explains which settings of the existing stream differ, and how to change them.
Error explain_conflict(Client& client, const StreamsCreateOptions& options, const Error& error) {
  const auto known = client.describe_stream(options.stream);
  if (!known) return error;
  const net::StreamSettings& wanted = options.settings;
  const StreamDescription& stream = *known;
  std::vector<std::string> differ;
  std::string changes;
  if (wanted.shards && *wanted.shards != stream.shards.size()) {
    const bool more = *wanted.shards > stream.shards.size();
    differ.push_back(fmt::format("{} shards, not {}{}", stream.shards.size(), *wanted.shards,
                                 more ? "" : " (shards cannot be removed)"));
    if (more) changes += fmt::format(" --shards {}", *wanted.shards);
  }
  const net::StreamSettings current = net::current_settings(stream);
  for (const net::StreamSettingDef& def : net::kStreamSettingsByLevel) {
    const std::int64_t value = (current.*def.member).value_or(def.null_value);
    const std::string has = flag_text(def, value);
    const std::string asked = flag_text(def, (wanted.*def.member).value_or(value));
    if (asked == has) continue;
    differ.push_back(fmt::format("{} {}, not {}", def.flag.substr(2), has, asked));
    changes += fmt::format(" {} {}", def.flag, asked);
  }
  if (differ.empty()) return error;
  std::string text =
      fmt::format("stream '{}' exists with {}", options.stream, fmt::join(differ, " and "));
  if (!changes.empty()) {
    text += fmt::format("; change it with 'logctl streams set {}{}'", options.stream, changes);
  }
  return {error.code(), std::move(text)};
}

void tell_settings(Session& session, const StreamDescription& stream, ListFormat format) {
  if (format == ListFormat::kJson) {
    session.terminal.data(json::serialize(json_stream(stream)) + "\n");
    return;
  }
  session.terminal.status(fmt::format(
      "stream {}: {}, kept {}{}{}", stream.name, with_count(stream.shards.size(), "shard"),
      retention_text(stream), stream.evict_after ? ", evict " + eviction_in_effect(stream) : "",
      divert_suffix(stream)));
  if (stream.retention && stream.local_retention >= stream.retention) {
    session.terminal.status(
        "its records are deleted before they reach the local retention; raise --retention");
  }
}

void tell(Session& session, const StreamDescription& stream, ListFormat format) {
  tell_settings(session, stream, format);
  if (!stream.pending) return;
  session.terminal.notice(fmt::format(
      "stream {0}: a lower retention is pending: {1}. 'logctl streams undo {0}' cancels it, and "
      "setting it with --now skips the wait",
      stream.name, describe_pending(*stream.pending, session.global.zone)));
}

struct StreamSize {
  std::uint64_t records = 0;
  std::uint64_t bytes = 0;
};

// Returns nothing if a shard is unavailable or the user lacks permission.
std::optional<StreamSize> size_of(const StreamDescription& stream) {
  StreamSize size;
  for (const auto& shard : stream.shards) {
    if (shard.unavailable) return std::nullopt;
    size.records += shard.records();
    size.bytes += shard.bytes;
  }
  return size;
}

Outcome run_streams_create(Session& session, const StreamsCreateOptions& options) {
  const auto made =
      session.client.create_stream(options.stream, net::stream_options(options.settings));
  if (!made && made.error().code() == Errc::kAlreadyExists) {
    return std::unexpected(explain_conflict(session.client, options, made.error()));
  }
  if (!made) {
    return explain(made.error(),
                   {.what = fmt::format("stream '{}'", options.stream), .done = "created"});
  }
  const StreamDescription& stream = *made;
  tell(session, stream, options.format);
  return ExitCode::kOk;
}

// Returns the streams that `streams set` changes for a pattern, or the one that it names.
Result<std::vector<StreamDescription>> streams_to_set(Session& session,
                                                      const StreamsSetOptions& options) {
  if (!has_pattern({options.stream})) {
    TRY_ASSIGN(stream, session.client.describe_stream(options.stream));
    return std::vector{std::move(stream)};
  }
  TRY_ASSIGN(streams, session.client.list_streams());
  const net::StreamSettings& settings = options.settings;
  const bool skips_compacted = settings.shards ||
                               gives_setting_that(net::SettingEffect::kDeletes, settings) ||
                               gives_setting_that(net::SettingEffect::kOffloads, settings);
  std::erase_if(streams, [&](const StreamDescription& stream) {
    if (!pattern_selects(options.stream, stream)) return true;
    if (!skips_compacted || !is_compacted_stream(stream)) return false;
    session.terminal.status(
        fmt::format("stream {}: skipped, because it is compacted", stream.name));
    return true;
  });
  if (!streams.empty()) return streams;
  return fail(Errc::kNotFound,
              fmt::format("no stream to change matches '{}'; for streams that are created later, "
                          "see 'logctl policies'",
                          options.stream));
}

// Version 1.0 has no dry run, and applies a lower limit at once.
StreamPreview assumed_preview(const StreamDescription& stream, const StreamChanges& changes) {
  StreamPreview preview{.stream = stream};
  if (changes.evict_after) preview.stream.evict_after = changes.evict_after;
  PendingChange lower;
  if (changes.retention >= milliseconds(0) &&
      changes.retention < stream.retention.value_or(milliseconds::max()))
    lower.retention = changes.retention;
  if (const std::int64_t bytes = changes.retention_bytes.value_or(-1);
      bytes >= 0 && std::cmp_less(bytes, stream.retention_bytes.value_or(UINT64_MAX))) {
    lower.retention_bytes = static_cast<std::uint64_t>(bytes);
  }
  const auto size = size_of(stream);
  if ((lower.retention || lower.retention_bytes) && (!size || size->records > 0))
    preview.at_once = lower;
  return preview;
}

// Validates the change for each stream before any is changed, and returns their names. Deleting
// records for good needs a confirmation.
Result<std::vector<std::string>> confirm_set(Session& session, const StreamsSetOptions& options) {
  TRY_ASSIGN(streams, streams_to_set(session, options));
  const bool needs_preview = options.dry_run || has_pattern({options.stream});
  std::vector<std::string> names;
  std::size_t losses = 0;
  for (const StreamDescription& stream : streams) {
    auto previewed = preview_stream(session.client, stream.name, options.changes());
    if (!needs_preview && !previewed && previewed.error().code() == Errc::kUnsupported)
      previewed = assumed_preview(stream, options.changes());
    TRY_ASSIGN(preview, flag_value("nothing was changed", std::move(previewed)));
    StreamDescription& after = preview.stream;
    if (options.dry_run) tell(session, after, options.format);
    names.push_back(stream.name);
    // Nothing can be evicted yet from a stream that is younger than the minimum age.
    if (after.evict_after > std::chrono::ceil<milliseconds>(options.now - stream.created))
      after.evict_after.reset();
    const std::string loss =
        stream_data_loss(stream_members(stream), stream_members(after), preview.at_once);
    if (loss.empty()) continue;
    session.terminal.status(fmt::format("stream {}: the change {}", stream.name, loss));
    ++losses;
  }
  if (losses == 0 || options.yes || options.dry_run) return names;
  TRY(confirm(
      session.terminal,
      fmt::format("This may permanently delete records of {}", with_count(losses, "stream")),
      options.stream));
  return names;
}

Outcome run_streams_set(Session& session, const StreamsSetOptions& options) {
  TRY(refuse_shard(options.stream));
  std::vector<std::string> names = {options.stream};
  const net::StreamSettings& settings = options.settings;
  const bool may_delete = gives_setting_that(net::SettingEffect::kDeletes, settings) ||
                          settings.local_retention_ms == kTierOff || !settings.config.empty();
  if (has_pattern(names) || options.dry_run || (may_delete && !options.yes)) {
    TRY_ASSIGN(confirmed, confirm_set(session, options));
    names = std::move(confirmed);
  }
  if (options.dry_run) {
    session.terminal.status(
        fmt::format("would change {} (not done: --dry-run)", with_count(names.size(), "stream")));
    return ExitCode::kOk;
  }
  for (const std::string& name : names) {
    if (session.interrupted) return fail(Errc::kCancelled, "interrupted");
    const auto changed = session.client.change_stream(name, options.changes());
    if (!changed) {
      return explain(changed.error(),
                     {.what = fmt::format("stream '{}'", name), .done = "changed"});
    }
    tell(session, *changed, options.format);
    note_if_managed(session, "streams", name);
  }
  return ExitCode::kOk;
}

// The list omits the streams on which the user has no permission.
const char* why_no_streams(const Session& session) {
  const auto& access = session.global.access;
  if (!access.login && access.jwt_file.empty()) {
    return "no streams yet; create one with 'logctl streams add NAME'";
  }
  return "no streams that you may see; 'logctl whoami' shows your permissions, and 'logctl "
         "streams add NAME' creates a stream";
}

std::vector<std::string> list_cells(const StreamDescription& stream, Zone zone) {
  const std::optional<StreamSize> size = size_of(stream);
  const std::string offloaded = size ? human_bytes(tier_totals(stream).offloaded_bytes) : "?";
  const bool is_lowered = has_pending_limits(stream);
  return {stream.name,
          std::to_string(stream.shards.size()),
          size ? grouped(size->records) : "?",
          size ? human_bytes(size->bytes) : "?",
          stream.local_retention ? offloaded : "-",
          retention_text(stream) + (is_lowered ? " (lower one pending)" : ""),
          eviction_in_effect(stream),
          short_time(stream.pending && !is_lowered ? stream.pending->due : stream.created, zone)};
}

Outcome run_streams_list(Session& session, const StreamsListOptions& options) {
  TRY_ASSIGN(streams, options.deleted ? session.client.list_deleted_streams()
                                      : session.client.list_known_streams());
  const bool any_tiered = std::ranges::any_of(
      streams, [](const StreamDescription& stream) { return stream.local_retention.has_value(); });
  const auto row = [any_tiered](std::vector<std::string> cells) {
    constexpr int kOffloadedColumn = 4;
    if (!any_tiered) cells.erase(cells.begin() + kOffloadedColumn);
    return cells;
  };
  Table table(row({"STREAM", "SHARDS", "RECORDS", any_tiered ? "LOCAL" : "SIZE", "OFFLOADED",
                   "RETENTION", "EVICT", options.deleted ? "PURGED" : "CREATED"}));
  if (!streams.empty() && streams.front().unconfirmed) {
    session.terminal.status(
        "this list may be out of date: the node cannot reach the metadata leader; see 'logctl "
        "cluster status'");
  }
  session.client.measure_streams(streams);
  for (const StreamDescription& stream : streams) {
    if (options.format == ListFormat::kJson) {
      json::object out = json_stream(stream);
      add_stream_counters(stream, out);
      session.terminal.data(json::serialize(out) + "\n");
      continue;
    }
    table.add(row(list_cells(stream, session.global.zone)));
  }
  if (options.format == ListFormat::kJson) return ExitCode::kOk;
  if (streams.empty()) {
    session.terminal.status(options.deleted ? "no deleted streams" : why_no_streams(session));
  } else {
    session.terminal.data(table.text());
  }
  return ExitCode::kOk;
}

std::string compaction_table(const StreamDescription& stream, const Session& session) {
  Table table({"SHARD", "COMPACTED BELOW", "REMOVED", "DIRTY", "LAST COMPACTION", "IN PROGRESS"});
  for (const auto& shard : stream.shards) {
    if (shard.unavailable) continue;
    const auto state = shard.compaction.value_or(
        StreamDescription::Compaction{.below = shard.start, .dirty_bytes = shard.bytes});
    table.add({std::to_string(shard.number.value()), std::to_string(state.below.value()),
               std::to_string(state.removed_records), human_bytes(state.dirty_bytes),
               state.finished == WallTime() ? "-" : short_time(state.finished, session.global.zone),
               state.running_below ? fmt::format("at offset {} of {}", state.running_offset.value(),
                                                 state.running_below->value())
                                   : "-"});
  }
  return table.text();
}

std::string tier_table(const StreamDescription& stream, WallTime now) {
  Table table({"SHARD", "LOCAL", "OFFLOADED", "OFFLOADED RECORDS", "UNPUBLISHED", "LAG"});
  for (const auto& shard : stream.shards) {
    if (!shard.tier) continue;
    const StreamDescription::Tier& tier = *shard.tier;
    // The clock of this machine may be behind that of the cluster.
    const auto lag = std::chrono::ceil<std::chrono::seconds>(
        now - std::min(now, tier.unpublished_since.value_or(now)));
    table.add({std::to_string(shard.number.value()), human_bytes(shard.bytes),
               human_bytes(tier.offloaded_bytes), std::to_string(tier.offloaded_records),
               human_bytes(tier.unpublished_bytes),
               tier.unpublished_since ? human_duration(lag) : "-"});
  }
  return table.text();
}

Outcome run_streams_describe(Session& session, const StreamsDescribeOptions& options) {
  TRY(refuse_shard(options.stream));
  TRY_ASSIGN(stream, session.client.describe_stream(options.stream));
  if (options.format == ListFormat::kJson) {
    json::object out = json_stream(stream);
    json::array shards;
    for (const auto& shard : stream.shards) shards.push_back(json_shard(shard));
    out["shards"] = std::move(shards);
    session.terminal.data(json::serialize(out) + "\n");
    return ExitCode::kOk;
  }
  session.terminal.data(fmt::format("{} (id {}), kept {}, evict {}{}, created {}\n", stream.name,
                                    stream.id.value(), retention_text(stream),
                                    eviction_in_effect(stream), divert_suffix(stream),
                                    short_time(stream.created, session.global.zone)));
  if (const auto& pending = stream.pending) {
    session.terminal.data(
        has_pending_limits(stream)
            ? fmt::format("  pending: {}\n", describe_pending(*pending, session.global.zone))
            : fmt::format("  deleted; it is purged at {}\n",
                          short_time(pending->due, session.global.zone)));
  }
  for (const auto& [name, value] : stream.config) {
    session.terminal.data(fmt::format("  {}={}\n", name, value));
  }
  Table table({"SHARD", "GROUP", "START", "END", "RECORDS", "SIZE", "PRODUCERS", "LAST APPEND"});
  for (const auto& shard : stream.shards) {
    if (shard.unavailable) {
      table.add({std::to_string(shard.number.value()), std::to_string(shard.group.value()),
                 shard.unavailable->describe()});
      continue;
    }
    table.add({std::to_string(shard.number.value()), std::to_string(shard.group.value()),
               std::to_string(shard.start.value()), std::to_string(shard.next.value()),
               std::to_string(shard.records()),
               human_bytes(shard.bytes + (shard.tier ? shard.tier->offloaded_bytes : 0)),
               std::to_string(shard.producers),
               shard.last_append == WallTime()
                   ? "-"
                   : short_time(shard.last_append, session.global.zone)});
  }
  session.terminal.data(table.text());
  if (is_compacted_stream(stream)) session.terminal.data("\n" + compaction_table(stream, session));
  if (stream.local_retention) session.terminal.data("\n" + tier_table(stream, options.now));
  return ExitCode::kOk;
}

// An operator who repeats a deletion with --now means the stream that is already deleted, and not
// one that a writer has created since.
Result<void> refuse_ambiguous_purge(Client& client, const std::string& name) {
  TRY_ASSIGN(deleted, client.list_deleted_streams());
  const auto found = std::ranges::find(deleted, name, [](const StreamDescription& stream) {
    return net::original_name(stream.name);
  });
  if (found == deleted.end()) return {};
  return fail(Errc::kInvalidArgument,
              fmt::format("a stream called {0} is already deleted; purge it with 'logctl streams "
                          "rm {1} --now'. "
                          "To purge a new {0} instead, first delete it without --now",
                          name, found->name));
}

Outcome run_streams_delete(Session& session, const StreamsDeleteOptions& options) {
  TRY(refuse_shard(options.stream));
  if (options.now) TRY(refuse_ambiguous_purge(session.client, options.stream));
  TRY_ASSIGN(stream, session.client.describe_stream(options.stream));
  if (net::is_deleted_name(stream.name) && !options.now) {
    return fail(Errc::kInvalidArgument,
                fmt::format("stream {} is already deleted; --now purges it", stream.name));
  }
  if (options.dry_run || !options.yes) {
    TRY_ASSIGN(planned, session.client.request_deletion(options.stream,
                                                        {.now = options.now, .dry_run = true}));
    const std::string what = describe_delete(stream, !planned);
    if (options.dry_run) {
      session.terminal.status(what + " (not done: --dry-run)");
      return ExitCode::kOk;
    }
    TRY(confirm(session.terminal, what, stream.name));
  }
  const auto deleted = session.client.request_deletion(options.stream, {.now = options.now});
  if (!deleted) {
    return explain(deleted.error(),
                   {.what = fmt::format("stream '{}'", stream.name),
                    .done = "deleted",
                    .advice = fmt::format("check with 'logctl streams describe {}'", stream.name)});
  }
  session.terminal.status(
      fmt::format("stream {} is {}", stream.name, options.now ? "purged" : "deleted"));
  if (const std::optional<DeletedStream>& hidden = *deleted) {
    session.terminal.status(
        fmt::format("until {}, 'logctl streams undo {}' returns it; 'logctl streams rm {} "
                    "--now' frees its space sooner",
                    short_time(hidden->purged_at, session.global.zone), stream.name, hidden->name));
  }
  return ExitCode::kOk;
}

Outcome run_streams_undo(Session& session, const StreamsUndoOptions& options) {
  TRY(refuse_shard(options.stream));
  const auto undone = session.client.undo_stream(options.stream, options.replace);
  if (!undone) {
    return explain(undone.error(), {.what = fmt::format("stream '{}'", options.stream),
                                    .done = "restored",
                                    .advice = "check with 'logctl streams ls'"});
  }
  const std::string& name = undone->stream.name;
  if (!undone->was_deleted) {
    session.terminal.status(fmt::format("stream {}: the lower retention is canceled; it is kept {}",
                                        name, retention_text(undone->stream)));
    return ExitCode::kOk;
  }
  // A node above its disk limit may have evicted some, so the number matters.
  const auto described = session.client.describe_stream(name);
  const auto size = described ? size_of(*described) : std::nullopt;
  session.terminal.status(fmt::format("stream {} is back{}", name,
                                      size ? " with " + with_count(size->records, "record") : ""));
  session.terminal.status(
      "'logctl append' and 'logctl follow' end when their stream is deleted; restart them");
  if (const auto& replaced = undone->replaced) {
    session.terminal.notice(fmt::format(
        "the stream that had taken its name is deleted, and is purged at {2}. To keep its records: "
        "logctl read {1} -o json | logctl append {0} --records\nrestart its writers of version "
        "1.0, which cannot follow this change",
        name, replaced->name, short_time(replaced->purged_at, session.global.zone)));
  }
  return ExitCode::kOk;
}

// The flags as text, before validation.
struct StreamsArguments {
  StreamsCreateOptions create;
  std::optional<std::string> shards;
  // By StreamSettingDef::name.
  std::map<std::string_view, std::optional<std::string>> settings;
  std::vector<std::string> config;
  bool compact = false;
  StreamsDescribeOptions describe;
  StreamsSetOptions set;
  StreamsTrimOptions trim;
  std::string before;
  StreamsDeleteOptions remove;
  StreamsUndoOptions undo;
  bool deleted = false;
  std::string output = "table";
};

// `command` is `add` or `set`.
void declare_stream_settings(CLI::App& command, StreamsArguments& arguments) {
  const bool creates = command.get_name() == "add";
  for (const net::StreamSettingDef& def : net::kStreamSettingsByLevel) {
    command.add_option(std::string(def.flag), arguments.settings[def.name],
                       fmt::format("{}{}", def.help, creates ? def.default_help : ""));
    // The help lists this flag right after the limits that it replaces.
    if (!creates || def.name != "evict") continue;
    command.add_flag("--compact", arguments.compact,
                     "Keep the newest record of each key, instead of a retention");
  }
  command
      .add_option("--config", arguments.config,
                  "A Kafka topic setting, such as min.compaction.lag.ms=0; may be repeated")
      ->expected(1)
      ->take_all()
      ->allow_extra_args(false);
}

void declare_streams(CLI::App& app, StreamsArguments& arguments) {
  CLI::App* streams = app.add_subcommand("streams", "Add, list, change, trim and remove streams");
  streams->require_subcommand(1);
  streams->footer(kStreamsHelp);
  const auto with_output = [&arguments](CLI::App* command) {
    command->add_option("-o,--output", arguments.output, "table or json [table]");
  };
  CLI::App* create = streams->add_subcommand("add", "Create a stream");
  create
      ->add_option("STREAM", arguments.create.stream,
                   "Stream name: 1 to 249 of [A-Za-z0-9._-], not starting with '-'")
      ->required();
  create->add_option("-s,--shards", arguments.shards,
                     "Number of shards; more can be added later [the node's default: 4]");
  declare_stream_settings(*create, arguments);
  create->footer(kStreamsCreateHelp);
  with_output(create);
  CLI::App* list = streams->add_subcommand("ls", "List streams");
  list->add_flag("--deleted", arguments.deleted, "List the deleted streams that can still return");
  with_output(list);
  CLI::App* set = streams->add_subcommand("set", "Change the settings of a stream, or add shards");
  set->add_option("STREAM", arguments.set.stream, "The stream, or a pattern such as 'k8s-*'")
      ->required();
  set->add_option("-s,--shards", arguments.shards, "The new number of shards; it can only grow");
  declare_stream_settings(*set, arguments);
  set->add_flag("--now", arguments.set.skips_wait,
                "Apply a lower retention at once; cannot be undone");
  set->add_flag("-y,--yes", arguments.set.yes, "Do not ask for confirmation");
  set->add_flag("--dry-run", arguments.set.dry_run, "Only show the resulting settings");
  set->footer(kStreamsSetHelp);
  with_output(set);
  CLI::App* describe =
      streams->add_subcommand("describe", "Show the shards of a stream, their offsets and sizes");
  describe->add_option("STREAM", arguments.describe.stream, "The stream")->required();
  with_output(describe);
  CLI::App* trim = streams->add_subcommand("trim", "Delete the oldest records");
  trim->add_option("STREAM", arguments.trim.stream, "The stream, or STREAM/SHARD")->required();
  trim->add_option(
          "--before", arguments.before,
          "Delete records appended before this time or, with STREAM/SHARD, below this offset")
      ->required();
  trim->footer(kStreamsTrimHelp);
  trim->add_flag("-y,--yes", arguments.trim.yes, "Do not ask for confirmation");
  trim->add_flag("--dry-run", arguments.trim.dry_run, "Only show what would be deleted");
  CLI::App* remove = streams->add_subcommand("rm", "Delete a stream and its records");
  remove->add_option("STREAM", arguments.remove.stream, "The stream")->required();
  remove->footer(kStreamsDeleteHelp);
  remove->add_flag("--now", arguments.remove.now, "Purge the records at once; cannot be undone");
  remove->add_flag("-y,--yes", arguments.remove.yes, "Do not ask for confirmation");
  remove->add_flag("--dry-run", arguments.remove.dry_run, "Only show what would be deleted");
  CLI::App* undo = streams->add_subcommand("undo", "Undo a deletion, or a lower retention");
  undo->add_option("STREAM", arguments.undo.stream, "The stream, or NAME~ID")->required();
  undo->add_flag("--replace", arguments.undo.replace,
                 "Delete a new stream that has taken the name");
  undo->footer(kStreamsUndoHelp);
}

Result<net::StreamSettings> stream_settings(const StreamsArguments& arguments) {
  net::StreamSettings settings;
  for (const std::string& setting : arguments.config) {
    const std::size_t equals = setting.find('=');
    if (equals == std::string::npos || equals == 0) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("--config takes name=value, not '{}'", setting));
    }
    settings.config[setting.substr(0, equals)] = setting.substr(equals + 1);
  }
  const auto take = [](std::string_view flag, const auto& text, auto parse,
                       auto& setting) -> Result<void> {
    if (!text) return {};
    TRY_ASSIGN(value, flag_value(flag, parse(*text)));
    setting = value;
    return {};
  };
  TRY(take("--shards", arguments.shards, parse_shard_count, settings.shards));
  for (const net::StreamSettingDef& def : net::kStreamSettings)
    TRY(take(def.flag, arguments.settings.at(def.name), def.parse, settings.*def.member));
  return settings;
}

Result<void> add_compaction(net::StreamSettings& settings) {
  if (settings.retention_ms || settings.retention_bytes) {
    return fail(Errc::kInvalidArgument,
                "--compact keeps the newest record of each key forever; remove --retention and "
                "--retention-bytes");
  }
  const auto [policy, added] = settings.config.try_emplace("cleanup.policy", "compact");
  if (policy->second == "compact") return {};
  return fail(
      Errc::kInvalidArgument,
      fmt::format("--compact contradicts --config cleanup.policy={}", policy->second.value_or("")));
}

Result<Action> prepare_create(const StreamsArguments& arguments) {
  StreamsCreateOptions options = arguments.create;
  TRY_ASSIGN(settings, stream_settings(arguments));
  options.settings = std::move(settings);
  if (arguments.compact) TRY(add_compaction(options.settings));
  TRY_ASSIGN(format, parse_list_format(arguments.output));
  options.format = format;
  return with_client(run_streams_create, options);
}

Result<Action> prepare_set(const StreamsArguments& arguments, WallTime now) {
  StreamsSetOptions options = arguments.set;
  options.now = now;
  TRY_ASSIGN(settings, stream_settings(arguments));
  if (settings == net::StreamSettings()) {
    const auto flags = net::kStreamSettings | std::views::transform(&net::StreamSettingDef::flag);
    return fail(
        Errc::kInvalidArgument,
        fmt::format("nothing to change: add {}, --shards or --config", fmt::join(flags, ", ")));
  }
  // Topic settings would silently take precedence.
  if ((settings.retention_ms || settings.retention_bytes || settings.local_retention_ms) &&
      !settings.config.empty()) {
    return fail(Errc::kInvalidArgument, "change the retention and --config with separate commands");
  }
  options.settings = std::move(settings);
  TRY_ASSIGN(format, parse_list_format(arguments.output));
  options.format = format;
  return with_client(run_streams_set, options);
}

Result<Action> prepare_trim(const StreamsArguments& arguments, WallTime now) {
  StreamsTrimOptions options = arguments.trim;
  if (arguments.before.find_first_not_of("0123456789") != std::string::npos) {
    TRY_ASSIGN(time, flag_value("--before", parse_time(arguments.before, now)));
    TRY(flag_value("--before", check_minutes_or_months(arguments.before)));
    // Like an offset past the end, this is probably a typo.
    if (time > now) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("--before: {} is in the future; to delete all records, write 'now'",
                              rfc3339(time, Zone::kUtc)));
    }
    options.before_time = time;
    return with_client(run_streams_trim, options);
  }
  TRY_ASSIGN(before, flag_value("--before", parse_whole_number(arguments.before)));
  options.before = before;
  return with_client(run_streams_trim, options);
}

Result<Action> prepare_streams(const CLI::App& streams, const StreamsArguments& arguments,
                               WallTime now) {
  const std::string& name = streams.get_subcommands().front()->get_name();
  if (name == "add") return prepare_create(arguments);
  if (name == "set") return prepare_set(arguments, now);
  if (name == "trim") return prepare_trim(arguments, now);
  if (name == "rm") return with_client(run_streams_delete, arguments.remove);
  if (name == "undo") return with_client(run_streams_undo, arguments.undo);
  TRY_ASSIGN(format, parse_list_format(arguments.output));
  if (name == "ls")
    return with_client(run_streams_list,
                       StreamsListOptions{.format = format, .deleted = arguments.deleted});
  return with_client(
      run_streams_describe,
      StreamsDescribeOptions{.stream = arguments.describe.stream, .format = format, .now = now});
}

class StreamsCommand final : public Command {
 public:
  void declare(CLI::App& app) override { declare_streams(app, arguments_); }

  Result<Action> prepare(const CLI::App& parsed, WallTime now) const override {
    return prepare_streams(parsed, arguments_, now);
  }

 private:
  StreamsArguments arguments_;
};

}  // namespace

std::unique_ptr<Command> make_streams_command() { return std::make_unique<StreamsCommand>(); }

}  // namespace lignum::cli
