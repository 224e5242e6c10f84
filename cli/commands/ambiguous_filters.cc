#include "cli/commands/ambiguous_filters.h"

#include <fmt/format.h>

#include <chrono>
#include <expected>
#include <optional>
#include <string>
#include <utility>
#include <variant>

#include "cli/commands/filter_flags.h"
#include "cli/commands/read.h"
#include "cli/config/session.h"
#include "net/client/client.h"
#include "net/client/tail/read_plan.h"
#include "raft/base/error.h"

namespace lignum::cli {

namespace {

// Returns true if a record in the streams and the range of `read` matches `query`.
Result<bool> has_match(Session& session, const ReadPlan& read, const std::string& query) {
  constexpr std::chrono::milliseconds kMatchWait{200};
  auto source = select_streams(session.client, read);
  if (!source) return std::unexpected(with_advice(source.error()));
  if (source->tail.streams.empty()) return false;
  // The last N records, or those after a cursor, can be anywhere in the stream.
  const bool has_start = read.start.kind == TailStart::Kind::kTime && !read.follow;
  const ReadPlan plan{
      .streams = source->tail.streams,
      .start = has_start ? read.start : TailStart{.kind = TailStart::Kind::kEarliest},
      .until = read.follow ? std::nullopt : read.until,
      .event_since = has_start ? read.event_since : std::nullopt,
      .event_until = read.event_until,
      .query = query,
      .count_max = 1,
      .skip_gaps = true,
      .missing_shards = read.missing_shards};
  TRY_ASSIGN(tail, open_records(session.client, plan, *std::move(source)));
  while (!session.interrupted.load()) {
    TRY_ASSIGN(item, tail->next(kMatchWait));
    if (std::holds_alternative<ReadRecord>(item)) return true;
    if (std::holds_alternative<Tail::End>(item)) return false;
  }
  return fail(Errc::kCancelled, "interrupted");
}

// Returns true if the user has probably meant the argument as a query.
Result<bool> is_meant_as_query(Session& session, const ReadPlan& read,
                               const AmbiguousFilter& filter) {
  if (!filter.is_query) return false;
  TRY_ASSIGN(exists, has_match(session, read, (filter.excludes ? "-" : "") + filter.condition));
  if (exists) return false;
  // The readings still differ: one excludes nothing, or they wait for different records.
  if (filter.excludes || read.follow) return true;
  return has_match(session, read, filter.argument);
}

}  // namespace

Result<void> check_ambiguous_filters(Session& session, const ReadOptions& options) {
  for (const AmbiguousFilter& filter : options.ambiguous_filters) {
    TRY_ASSIGN(is_query, is_meant_as_query(session, options, filter));
    if (is_query) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("'{0}' is one condition with a value that no record has; write "
                              "'({0})' if it is a query, or '({1})' if you mean that value",
                              filter.argument, filter.condition));
    }
    session.terminal.status(filter.message);
  }
  return {};
}

}  // namespace lignum::cli
