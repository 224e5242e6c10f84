// `logctl streams ...`: create, list, describe, change, trim and delete streams.

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/string.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/output/exit_code.h"
#include "cli/options.h"
#include "cli/output/terminal.h"
#include "cli/verbs.h"
#include "net/client/client.h"
#include "net/client/tail_cursor.h"
#include "net/reading/stream_choice.h"
#include "net/text/quantity_text.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::cli {

namespace {

namespace json = boost::json;
using std::chrono::milliseconds;

std::string retention_text(const StreamDescription& stream) {
  std::string text = stream.retention ? human_duration(*stream.retention) : "for ever";
  if (stream.retention_bytes) text += ", " + human_bytes(*stream.retention_bytes);
  return text;
}

// What concerns all shards is asked of the stream.
Result<void> refuse_shard(const std::string& name) {
  const std::size_t slash = name.find('/');
  if (slash == std::string::npos) return {};
  return fail(Errc::kInvalidArgument, fmt::format("'{}': name the stream without its shard: {}",
                                                  name, name.substr(0, slash)));
}

std::string describe_delete(const StreamDescription& stream) {
  std::uint64_t records = 0;
  std::vector<std::uint32_t> silent;
  for (const auto& shard : stream.shards) {
    if (shard.unavailable) silent.push_back(shard.number.value());
    records += shard.next - shard.start;
  }
  const std::string start = fmt::format("Deleting stream {} deletes ", stream.name);
  if (silent.empty()) {
    return start + fmt::format("its {} record{} for good", records, records == 1 ? "" : "s");
  }
  return start + fmt::format(
                     "all its records for good; their number is unknown, because shard{} {} cannot "
                     "be reached now",
                     silent.size() == 1 ? "" : "s", fmt::join(silent, ", "));
}

// As the flags take them, without loss.
std::string retention_flag(milliseconds retention) {
  if (retention.count() < 0) return "forever";
  std::string text = human_duration(retention);
  const auto again = parse_duration(text);
  return again && *again == retention ? text : fmt::format("{}ms", retention.count());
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

// Says which settings a stream has otherwise, and what changes them.
Error explain_conflict(Client& client, const StreamsCreateOptions& options, const Error& error) {
  const auto known = client.describe_stream(options.stream);
  if (!known) return error;
  const StreamOptions& wanted = options.settings;
  const StreamDescription& stream = *known;
  std::vector<std::string> differ;
  std::string changes;
  if (wanted.shards && *wanted.shards != stream.shards.size()) {
    differ.push_back(fmt::format("{} shards, not {} (their number is fixed)", stream.shards.size(),
                                 *wanted.shards));
  }
  const std::string retention = retention_flag(stream.retention.value_or(milliseconds(-1)));
  if (wanted.retention && retention_flag(*wanted.retention) != retention) {
    const std::string asked = retention_flag(*wanted.retention);
    differ.push_back(fmt::format("retention {}, not {}", retention, asked));
    changes += " --retention " + asked;
  }
  const std::string bytes =
      bytes_flag(stream.retention_bytes ? static_cast<std::int64_t>(*stream.retention_bytes) : -1);
  if (wanted.retention_bytes && bytes_flag(*wanted.retention_bytes) != bytes) {
    const std::string asked = bytes_flag(*wanted.retention_bytes);
    differ.push_back(fmt::format("retention-bytes {}, not {}", bytes, asked));
    changes += " --retention-bytes " + asked;
  }
  if (differ.empty()) return error;
  std::string text =
      fmt::format("stream '{}' exists with {}", options.stream, fmt::join(differ, " and "));
  if (!changes.empty()) {
    text += fmt::format("; change it with 'logctl streams set {}{}'", options.stream, changes);
  }
  return {error.code(), std::move(text)};
}

void tell(Session& session, const StreamDescription& stream, ListFormat format) {
  if (format == ListFormat::kJson) {
    session.terminal.data(json::serialize(json_stream(stream)) + "\n");
    return;
  }
  session.terminal.status(fmt::format("stream {}: {} shard{}, kept {}", stream.name,
                                      stream.shards.size(), stream.shards.size() == 1 ? "" : "s",
                                      retention_text(stream)));
}

struct StreamSize {
  std::uint64_t records = 0;
  std::uint64_t bytes = 0;
};

// Empty if a shard cannot be reached, or the user may not know.
std::optional<StreamSize> size_of(const StreamDescription& stream) {
  StreamSize size;
  for (const auto& shard : stream.shards) {
    if (shard.unavailable) return std::nullopt;
    size.records += shard.next - shard.start;
    size.bytes += shard.bytes;
  }
  return size;
}

}  // namespace

Outcome run_streams_create(Session& session, const StreamsCreateOptions& options) {
  const auto made = session.client.create_stream(options.stream, options.settings);
  if (!made && made.error().code() == Errc::kAlreadyExists) {
    return std::unexpected(explain_conflict(session.client, options, made.error()));
  }
  if (!made) {
    return explain(made.error(),
                   {.what = fmt::format("stream '{}'", options.stream), .done = "made"});
  }
  const StreamDescription& stream = *made;
  tell(session, stream, options.format);
  return ExitCode::kOk;
}

Outcome run_streams_set(Session& session, const StreamsSetOptions& options) {
  TRY(refuse_shard(options.stream));
  const auto changed = session.client.change_stream(options.stream, options.changes);
  if (!changed) {
    return explain(changed.error(),
                   {.what = fmt::format("stream '{}'", options.stream), .done = "changed"});
  }
  tell(session, *changed, options.format);
  return ExitCode::kOk;
}

Outcome run_streams_list(Session& session, const StreamsListOptions& options) {
  TRY_ASSIGN(streams, session.client.list_streams());
  Table table({"STREAM", "SHARDS", "RECORDS", "SIZE", "RETENTION", "CREATED"});
  if (!streams.empty() && streams.front().unconfirmed) {
    session.terminal.status(
        "this list may be out of date: the node cannot reach a leader of group 0; see 'logctl "
        "cluster status'");
  }
  session.client.measure_streams(streams);
  for (const StreamDescription& stream : streams) {
    const std::optional<StreamSize> size = size_of(stream);
    if (options.format == ListFormat::kJson) {
      json::object out = json_stream(stream);
      if (size) out.insert({{"records", size->records}, {"bytes", size->bytes}});
      session.terminal.data(json::serialize(out) + "\n");
    } else {
      table.add({stream.name, std::to_string(stream.shards.size()),
                 size ? grouped(size->records) : "?", size ? human_bytes(size->bytes) : "?",
                 retention_text(stream), short_time(stream.created, session.global.zone)});
    }
  }
  if (options.format == ListFormat::kJson) return ExitCode::kOk;
  if (streams.empty()) {
    session.terminal.status("no streams yet; create one with 'logctl streams create NAME'");
  } else {
    session.terminal.data(table.text());
  }
  return ExitCode::kOk;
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
  session.terminal.data(fmt::format("{} (id {}), kept {}, created {}\n", stream.name,
                                    stream.id.value(), retention_text(stream),
                                    short_time(stream.created, session.global.zone)));
  for (const auto& [name, value] : stream.config) {
    session.terminal.data(fmt::format("  {}={}\n", name, value));
  }
  Table table({"SHARD", "GROUP", "START", "NEXT", "RECORDS", "SIZE", "PRODUCERS", "LAST APPEND"});
  for (const auto& shard : stream.shards) {
    if (shard.unavailable) {
      table.add({std::to_string(shard.number.value()), std::to_string(shard.group.value()),
                 shard.unavailable->describe()});
      continue;
    }
    table.add({std::to_string(shard.number.value()), std::to_string(shard.group.value()),
               std::to_string(shard.start.value()), std::to_string(shard.next.value()),
               std::to_string(shard.next - shard.start), human_bytes(shard.bytes),
               std::to_string(shard.producers),
               shard.last_append == 0 ? "-" : short_time(shard.last_append, session.global.zone)});
  }
  session.terminal.data(table.text());
  return ExitCode::kOk;
}

Outcome run_streams_delete(Session& session, const StreamsDeleteOptions& options) {
  TRY(refuse_shard(options.stream));
  TRY_ASSIGN(stream, session.client.describe_stream(options.stream));
  const std::string what = describe_delete(stream);
  if (options.dry_run) {
    session.terminal.status(what + " (not done: --dry-run)");
    return ExitCode::kOk;
  }
  if (!options.yes) TRY(confirm(session.terminal, what, stream.name));
  if (const auto deleted = session.client.delete_stream(options.stream); !deleted) {
    return explain(deleted.error(),
                   {.what = fmt::format("stream '{}'", stream.name),
                    .done = "deleted",
                    .advice = fmt::format("see with 'logctl streams describe {}'", stream.name)});
  }
  session.terminal.status(fmt::format("stream {} is deleted", stream.name));
  return ExitCode::kOk;
}

namespace {

// What goes from one shard: [start, before) of [start, next).
struct Cut {
  ShardNumber shard;
  Offset start;
  Offset next;
  Offset before;
};

std::string records(std::uint64_t count) {
  return fmt::format("{} record{}", count, count == 1 ? "" : "s");
}

// The shards that the command names, each cut nowhere yet.
Result<std::vector<Cut>> cuts_of(const StreamDescription& stream, const ShardName& name) {
  std::vector<Cut> cuts;
  for (const StreamDescription::Shard& shard : stream.shards) {
    if (name.shard && *name.shard != shard.number) continue;
    if (shard.unavailable) {
      if (name.shard) return std::unexpected(*shard.unavailable);
      return fail(shard.unavailable->code(),
                  fmt::format("shard {} cannot be reached: {}; nothing is deleted. Trim the others "
                              "one by one, as {}/0",
                              shard.number.value(), shard.unavailable->message(), stream.name));
    }
    cuts.push_back(
        {.shard = shard.number, .start = shard.start, .next = shard.next, .before = shard.start});
  }
  if (cuts.empty() && name.shard) {
    return fail(Errc::kNotFound,
                fmt::format("stream {} has no shard {}; 'logctl streams describe {}' lists its "
                            "shards",
                            stream.name, name.shard->value(), stream.name));
  }
  return cuts;
}

// An offset above the end is a slip (a zero too many), and would delete everything.
Result<void> cut_at_offset(const StreamsTrimOptions& options, Cut& cut) {
  if (options.before > cut.next.value()) {
    return fail(Errc::kOffsetOutOfRange,
                fmt::format("--before: offset {} is above the end of {}, {}; nothing is deleted",
                            options.before, options.stream, cut.next.value()) +
                    (cut.start == cut.next
                         ? std::string(". It holds no records")
                         : fmt::format(". --before {} deletes everything", cut.next.value())));
  }
  cut.before = std::max(cut.start, Offset(options.before));
  return {};
}

// Each shard begins with its first record from `time` on. A tail that begins there knows the
// places.
Result<void> cut_at_time(Session& session, const ShardName& name, TimeUs time,
                         std::vector<Cut>& cuts) {
  TRY_ASSIGN(tail, session.client.tail({.streams = {name.stream},
                                        .shard = name.shard,
                                        .start = {.kind = TailStart::Kind::kTime, .time = time}}));
  TRY_ASSIGN(places, net::parse_cursor(tail->cursor()));
  for (const auto& [key, place] : places) {
    const auto cut = std::ranges::find(cuts, key.shard, &Cut::shard);
    if (cut != cuts.end()) cut->before = std::clamp(place.offset, cut->start, cut->next);
  }
  return {};
}

std::string describe(const StreamsTrimOptions& options, const std::vector<Cut>& cuts) {
  std::uint64_t count = 0;
  std::uint64_t all = 0;
  for (const Cut& cut : cuts) {
    count += cut.before - cut.start;
    all += cut.next - cut.start;
  }
  std::string text = fmt::format("Trimming {} deletes {}{}", options.stream,
                                 count == all ? "all its " : "", records(count));
  if (cuts.size() == 1) {
    const Cut& cut = cuts.front();
    text += count == 1
                ? fmt::format(" (offset {})", cut.start.value())
                : fmt::format(" (offsets {} to {})", cut.start.value(), cut.before.value() - 1);
  } else if (count < all) {
    text += fmt::format(" of {}", all);
  }
  return text + " for good";
}

}  // namespace

Outcome run_streams_trim(Session& session, const StreamsTrimOptions& options) {
  TRY_ASSIGN(name, parse_shard_name(options.stream));
  if (!name.shard && !options.before_time) {
    return fail(Errc::kInvalidArgument,
                "trim needs STREAM/SHARD, because offsets count within a shard; a time, such as "
                "7d, trims all shards");
  }
  TRY_ASSIGN(stream, session.client.describe_stream(name.stream));
  TRY_ASSIGN(cuts, cuts_of(stream, name));
  if (options.before_time) {
    TRY(cut_at_time(session, name, *options.before_time, cuts));
  } else {
    TRY(cut_at_offset(options, cuts.front()));
  }
  if (std::ranges::all_of(cuts, [](const Cut& cut) { return cut.before == cut.start; })) {
    session.terminal.status(options.before_time
                                ? fmt::format("nothing to trim: {} holds no records from before {}",
                                              options.stream,
                                              short_time(*options.before_time, session.global.zone))
                                : fmt::format("nothing to trim: {} begins at offset {}",
                                              options.stream, cuts.front().start.value()));
    return ExitCode::kOk;
  }
  const std::string what = describe(options, cuts);
  if (options.dry_run) {
    session.terminal.status(what + " (not done: --dry-run)");
    return ExitCode::kOk;
  }
  if (!options.yes) TRY(confirm(session.terminal, what, name.stream));
  for (const Cut& cut : cuts) {
    if (cut.before == cut.start) continue;
    const std::string shard = fmt::format("{}/{}", name.stream, cut.shard.value());
    const auto start = session.client.trim(name.stream, cut.shard, cut.before);
    if (!start) return explain(start.error(), {.what = shard, .done = "trimmed"});
    session.terminal.status(fmt::format("{} now begins at offset {}", shard, start->value()));
  }
  return ExitCode::kOk;
}

}  // namespace lignum::cli
