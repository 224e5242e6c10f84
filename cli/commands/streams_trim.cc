#include "cli/commands/streams_trim.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <expected>
#include <string>
#include <vector>

#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "net/client/admin/admin_json.h"
#include "net/client/client.h"
#include "net/client/tail/stream_selector.h"
#include "net/client/tail/tail_cursor.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/text/units.h"

namespace lignum::cli {

namespace {

// The range to delete from one shard: [start, before) of [start, next).
struct Cut {
  ShardNumber shard;
  Offset start;
  Offset next;
  Offset before;
};

// Returns an empty cut for each shard that the command names.
Result<std::vector<Cut>> cuts_of(const StreamDescription& stream, const ShardName& name) {
  std::vector<Cut> cuts;
  for (const StreamDescription::Shard& shard : stream.shards) {
    if (name.shard && *name.shard != shard.number) continue;
    if (shard.unavailable) {
      if (name.shard) return std::unexpected(*shard.unavailable);
      return fail(shard.unavailable->code(),
                  fmt::format("shard {} cannot be reached: {}; nothing was deleted. Trim the "
                              "others one by one, as {}/0",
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

// Rejects an offset past the end, which is probably a typo and would delete everything.
Result<void> cut_at_offset(const StreamsTrimOptions& options, Cut& cut) {
  if (options.before > cut.next.value()) {
    return fail(Errc::kOffsetOutOfRange,
                fmt::format("--before: offset {} is past the end of {}, {}; nothing was deleted",
                            options.before, options.stream, cut.next.value()) +
                    (cut.start == cut.next
                         ? std::string(". It holds no records")
                         : fmt::format(". --before {} deletes everything", cut.next.value())));
  }
  cut.before = std::max(cut.start, Offset(options.before));
  return {};
}

// Cuts each shard at its first record at or after `time`, using the start positions of a tail.
Result<void> cut_at_time(Session& session, const ShardName& name, WallTime time,
                         std::vector<Cut>& cuts) {
  TRY_ASSIGN(tail, session.client.tail({.streams = {name.stream},
                                        .shard = name.shard,
                                        .start = {.kind = TailStart::Kind::kTime, .time = time}}));
  TRY_ASSIGN(positions, net::parse_cursor(tail->cursor()));
  for (const auto& [key, position] : positions) {
    const auto cut = std::ranges::find(cuts, key.shard, &Cut::shard);
    if (cut != cuts.end()) cut->before = std::clamp(position.offset, cut->start, cut->next);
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
                                 count == all ? "all its " : "", with_count(count, "record"));
  if (cuts.size() == 1) {
    const Cut& cut = cuts.front();
    text += count == 1
                ? fmt::format(" (offset {})", cut.start.value())
                : fmt::format(" (offsets {} to {})", cut.start.value(), cut.before.value() - 1);
  } else if (count < all) {
    text += fmt::format(" of {}", all);
  }
  return text + " permanently";
}

}  // namespace

Outcome run_streams_trim(Session& session, const StreamsTrimOptions& options) {
  TRY_ASSIGN(name, parse_shard_name(options.stream));
  if (!name.shard && !options.before_time) {
    return fail(Errc::kInvalidArgument,
                "trim needs STREAM/SHARD, because offsets are per shard; a time, such as 7d, trims "
                "all shards");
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
  // The error about a full disk advises a trim.
  if (tier_totals(stream).offloaded_records != 0) {
    session.terminal.status(
        "a trim deletes the offloaded records first, which frees no disk space");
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
