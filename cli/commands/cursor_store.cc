#include "cli/commands/cursor_store.h"

#include <fmt/format.h>

#include <chrono>
#include <cstdint>
#include <expected>
#include <future>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "cli/commands/read.h"
#include "cli/config/session.h"
#include "cli/config/text_file.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "storage/io/thread_name.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum::cli {

namespace {

constexpr std::chrono::seconds kCursorEvery{1};

// Describes where a read without a cursor begins.
std::string first_start_text(const ReadOptions& options, Zone zone) {
  const auto last = [](std::uint64_t count) {
    return count == 1 ? "with the last record" : fmt::format("with the last {} records", count);
  };
  if (options.last_max) return last(*options.last_max);
  switch (options.start.kind) {
    case TailStart::Kind::kLast:
      return last(options.start.count);
    case TailStart::Kind::kLatest:
      return "with the next new record";
    case TailStart::Kind::kTime:
      return "at " + short_time(options.start.time, zone);
    case TailStart::Kind::kOffset:
      return fmt::format("at offset {}", options.start.offset.value());
    case TailStart::Kind::kEarliest:
    case TailStart::Kind::kCursor:
      break;
  }
  return "with the oldest record";
}

bool is_temporary_commit_error(const Error& error) {
  return error.may_retry() || error.outcome_unknown();
}

}  // namespace

Result<void> check_group_flags(const ReadArguments& arguments, const ReadOptions& options) {
  if (!options.group) return {};
  if (options.group->empty()) return fail(Errc::kInvalidArgument, "--group needs a name");
  if (options.cursor_file) {
    return fail(Errc::kInvalidArgument,
                "--group and --cursor-file both store the position; use only one");
  }
  // An event time limit is a filter, so the position would pass the records after it.
  const bool ends_at_time = arguments.until || (arguments.to && !options.to_offset);
  if (ends_at_time && arguments.range_by != "append-time") {
    return fail(Errc::kInvalidArgument,
                "--group would never return the records with a later event time; add --range-by "
                "append-time to stop at that time instead");
  }
  return {};
}

CursorStore::CursorStore(Session& session, const ReadOptions& options,
                         CopyableFunction<void()> sync_output)
    : session_(session), options_(options), sync_output_(std::move(sync_output)) {
  if (!options.group) return;
  group_text_ = fmt::format("consumer group '{}'", visible(*options.group));
  group_.emplace(session.client, *options.group);
}

Result<std::optional<std::string>> CursorStore::load(const std::vector<std::string>& streams) {
  Result<std::optional<std::string>> cursor;
  if (group_) {
    cursor = group_->load(streams);
    if (!cursor) {
      return fail(cursor.error().code(), fmt::format("cannot read the offsets of {}: {}",
                                                     group_text_, cursor.error().message()));
    }
  } else if (options_.cursor_file) {
    TRY(check_cursor_writable(*options_.cursor_file));
    cursor = load_cursor(*options_.cursor_file);
  }
  resumed_ = cursor && cursor->has_value();
  has_streams_ = !streams.empty();
  return cursor;
}

Result<void> CursorStore::begin(const std::string& cursor) {
  if (options_.has_cursor() && !resumed_ && !has_streams_) {
    session_.terminal.notice("-- no position is stored until a stream matches --");
  }
  if (!group_) return save_file(cursor);
  if (const auto committed = group_->commit(cursor); !committed) {
    return std::unexpected(commit_error(committed.error()));
  }
  saved_at_ = Clock::now();
  if (const std::vector<std::string>& added = group_->new_streams(); !added.empty()) {
    session_.terminal.notice(fmt::format(
        "-- {} has no offsets in {}{} (new or recreated); starting there with the first record --",
        group_text_, added.front(),
        added.size() > 1 ? fmt::format(" and {} more", added.size() - 1) : ""));
  }
  // This may not be the first run: a consumer group that has expired leaves no trace.
  if (!resumed_ && has_streams_) {
    session_.terminal.notice(fmt::format("-- {} has no offsets in these streams; starting {} --",
                                         group_text_,
                                         first_start_text(options_, session_.global.zone)));
  }
  return {};
}

bool CursorStore::is_due() const {
  if ((!group_ && !options_.cursor_file) || Clock::now() - saved_at_ < kCursorEvery) return false;
  return !commit_.valid() || commit_.wait_for(std::chrono::seconds(0)) == std::future_status::ready;
}

bool CursorStore::is_due_when_idle() const { return options_.cursor_file || is_due(); }

Result<void> CursorStore::save(const std::string& cursor) {
  saved_at_ = Clock::now();
  if (!group_) return save_file(cursor);
  auto& group = *group_;
  TRY(collect_commit());
  if (cursor.empty() || !group.needs_commit(cursor)) return {};
  sync_output_();
  commit_ = std::async(std::launch::async, [&group, cursor] {
    set_thread_name("cursor-commit");
    return group.commit(cursor);
  });
  return {};
}

Result<void> CursorStore::finish(const std::string& cursor) {
  if (!group_) return save_file(cursor);
  auto& group = *group_;
  TRY(collect_commit());
  if (cursor.empty()) return {};
  sync_output_();
  const auto committed = group.commit(cursor);
  if (committed) return {};
  const Error error = commit_error(committed.error());
  if (!is_temporary_commit_error(error)) return std::unexpected(error);
  return fail(error.code(), error.message() + "; the next run may repeat records");
}

Result<void> CursorStore::save_file(const std::string& cursor) {
  if (!options_.cursor_file || cursor.empty() || cursor == saved_) return {};
  sync_output_();
  TRY(store_cursor(*options_.cursor_file, cursor));
  saved_ = cursor;
  return {};
}

Result<void> CursorStore::collect_commit() {
  if (!commit_.valid()) return status_;
  const Result<void> committed = commit_.get();
  if (committed) {
    if (std::exchange(is_retrying_, false)) {
      session_.terminal.status(fmt::format("-- the offsets of {} are committed --", group_text_));
    }
  } else if (!is_temporary_commit_error(committed.error())) {
    status_ = std::unexpected(commit_error(committed.error()));
  } else if (!std::exchange(is_retrying_, true)) {
    session_.terminal.status(
        fmt::format("-- {}; retrying --", commit_error(committed.error()).message()));
  }
  return status_;
}

Error CursorStore::commit_error(const Error& error) const {
  return {error.code(),
          fmt::format("cannot commit the offsets of {}: {}", group_text_, error.message())};
}

std::string CursorStore::advice(Errc code) const {
  const bool never_there = code == Errc::kNotFound || code == Errc::kOffsetOutOfRange;
  if (group_) {
    if (code != Errc::kOtherHistory && !(resumed_ && code == Errc::kOffsetOutOfRange)) return "";
    return fmt::format("; if a new run also fails, reset {} with 'logctl consumers seek'",
                       group_text_);
  }
  const std::optional<std::string>& file = options_.cursor_file;
  if (code == Errc::kOtherHistory) {
    return "; read again with --from" + (file ? fmt::format(", or delete '{}'", *file) : "");
  }
  if (!resumed_ || !file || (!never_there && code != Errc::kTrimmed)) return "";
  return fmt::format(" (started with the cursor in '{}'{})", *file,
                     never_there ? "; remove that file to start again" : "");
}

}  // namespace lignum::cli
