// `logctl read`, `tail` and `count`.

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <deque>
#include <expected>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "cli/output/exit_code.h"
#include "cli/options.h"
#include "cli/output/record_printer.h"
#include "cli/output/terminal.h"
#include "cli/config/text_file.h"
#include "cli/verbs.h"
#include "net/client/client.h"
#include "net/client/tail_cursor.h"
#include "net/query/condition.h"
#include "net/query/counting.h"
#include "net/query/matching.h"
#include "net/query/query.h"
#include "net/reading/event_time_tail.h"
#include "net/reading/pattern_tail.h"
#include "net/reading/record_tally.h"
#include "net/reading/reverse_tail.h"
#include "net/reading/search_hint.h"
#include "net/reading/stream_choice.h"
#include "net/text/quantity_text.h"
#include "net/text/time_zone.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::cli {

namespace {

// Messages about what a read did not return.

std::string_view advice(Errc code) {
  if (code == Errc::kNotFound) {
    return "; 'logctl streams ls' lists the streams, and --query WORD searches for a word";
  }
  if (code == Errc::kTrimmed) return "; continue after the gap with --skip-gaps";
  if (code == Errc::kTimeout) return "; wait longer with --timeout";
  if (code == Errc::kCorrupt || code == Errc::kIo) {
    return "; continue after the unreadable records with --skip-gaps, or with --from OFFSET of "
           "STREAM/SHARD";
  }
  return "";
}

// "-- 5 records of app/0 are gone (0 to 4): trimmed --"
std::string gap_text(const Gap& gap) {
  return fmt::format("-- {} records of {}/{} {} ({} to {}): {} --", gap.to - gap.from, gap.stream,
                     gap.shard.value(),
                     gap.reason == Errc::kTrimmed ? "are gone" : "are unreadable", gap.from.value(),
                     gap.to.value() - 1, errc_name(gap.reason));
}

// Adds to the message what the user can do.
Error with_advice(const Error& error) {
  return {error.code(), error.message() + std::string(advice(error.code()))};
}

// How often an idle tail looks whether it was interrupted.
constexpr std::chrono::milliseconds kWait{200};
constexpr std::chrono::seconds kCursorEvery{1};
// A steady stream never idles: how long a record waits for others before it is written.
constexpr std::chrono::milliseconds kFlushEvery{100};

class Reader {
 public:
  Reader(Session& session, const ReadOptions& options, query::Query wanted)
      : session_(session),
        options_(options),
        query_(std::move(wanted)),
        asked_(query_.asked_fields()),
        context_(options.context) {
    // The library finds the last N records. But what surrounds a match, and the last N since a time
    // or an offset, are known only when all is read. Their text is kept here until then.
    const bool counted = options.start.kind == TailStart::Kind::kLast && options.context.any();
    keep_last_ = counted || options.last_max.has_value();
    keep_max_ = options.last_max.value_or(options.start.count);
  }

  Outcome run() {
    TRY_ASSIGN(wanted, tail_options());
    if (wanted.streams.empty()) {
      keep_last_ = false;
    } else if (keep_last_ && options_.follow) {
      TRY(find_ends(wanted));
    }
    where_ = {.streams = wanted.streams, .shard = wanted.shard};
    auto opened = open(std::move(wanted));
    if (!opened) return std::unexpected(explain(opened.error()));
    const std::unique_ptr<Tail> tail = std::move(*opened);
    Outcome outcome = follow(*tail);
    if (keep_last_) release_kept();
    TRY(save_cursor(*tail));
    session_.terminal.flush();
    if (outcome == ExitCode::kOk) give_hint();
    if (options_.show_cursor) session_.terminal.status("cursor: " + cursor(*tail));
    return outcome;
  }

 private:
  Result<TailOptions> tail_options() {
    TailOptions wanted{.start = options_.start,
                       .follow = options_.follow,
                       .until = options_.until,
                       .skip_gaps = options_.skip_gaps};
    ChosenStreams chosen;
    if (has_pattern(options_.streams)) {
      auto found = chosen_streams(session_.client, options_.streams);
      if (!found) return std::unexpected(with_advice(found.error()));
      chosen = std::move(*found);
    }
    if (follows_pattern()) {
      for (const auto& [name, id] : chosen) wanted.streams.push_back(name);
    } else if (const auto named = choose_streams(session_.client, options_.streams, wanted);
               !named) {
      return std::unexpected(with_advice(named.error()));
    }
    if (keep_last_ && !options_.last_max) wanted.start = {.kind = TailStart::Kind::kEarliest};
    std::optional<std::string> cursor;
    if (options_.cursor_file) {
      TRY(check_cursor_writable(*options_.cursor_file));
      TRY_ASSIGN(saved, load_cursor(*options_.cursor_file));
      cursor = std::move(saved);
    }
    if (cursor) {
      TRY_ASSIGN(begins, net::parse_cursor(*cursor));
      begins_ = std::move(begins);
      wanted.start = {.kind = TailStart::Kind::kCursor, .cursor = *cursor};
      // A pattern stands for other streams by now.
      if (has_pattern(options_.streams)) wanted.start = start_after(*cursor, chosen);
      keep_last_ = false;
      resumed_ = true;
    } else if (options_.event_since) {
      TRY_ASSIGN(later,
                 query::Query::parse(options_.query + " " + since_text(*options_.event_since)));
      query_ = std::move(later);
    }
    // What surrounds a match does not match itself.
    if (!options_.context.any()) query_.apply_to(wanted);
    return wanted;
  }

  [[nodiscard]] bool follows_pattern() const {
    return options_.follow && has_pattern(options_.streams);
  }

  Result<std::unique_ptr<Tail>> open(TailOptions wanted) {
    if (options_.by_event_time) return tail_by_event_time(std::move(wanted));
    if (options_.reverse) return tail_backwards(std::move(wanted));
    if (!follows_pattern()) return session_.client.tail(std::move(wanted));
    return PatternTail::open(session_.client, options_.streams, std::move(wanted),
                             [this](std::string_view line) { session_.terminal.status(line); });
  }

  // The last N records are read from the newest one, and printed in reverse.
  Result<std::unique_ptr<Tail>> tail_by_event_time(TailOptions wanted) {
    const std::chrono::microseconds now = std::chrono::duration_cast<std::chrono::microseconds>(
        std::chrono::system_clock::now().time_since_epoch());
    return EventTimeTail::open(session_.client, std::move(wanted),
                               {.newest_first = options_.reverse || keep_last_,
                                .limit = keep_last_ ? options_.last_max : options_.count_max},
                               now.count());
  }

  Result<std::unique_ptr<Tail>> tail_backwards(TailOptions wanted) {
    TRY_ASSIGN(oldest, first_creation(session_.client, wanted.streams));
    ReverseTail::Range range;
    if (options_.start.kind == TailStart::Kind::kTime) range.since = options_.start.time;
    if (options_.start.kind == TailStart::Kind::kOffset) range.from = options_.start.offset;
    if (options_.to_offset) range.to = Offset(*options_.to_offset);
    return std::make_unique<ReverseTail>(session_.client, std::move(wanted), range, oldest);
  }

  // Where the shards end now. A tail that follows never ends, and a busy one never idles: only this
  // tells where what was there ends and what is new begins.
  Result<void> find_ends(TailOptions wanted) {
    wanted.start = {.kind = TailStart::Kind::kLatest};
    wanted.follow = false;
    const auto opened = session_.client.tail(std::move(wanted));
    if (!opened) return std::unexpected(explain(opened.error()));
    TRY_ASSIGN(ends, net::parse_cursor((*opened)->cursor()));
    ends_ = std::move(ends);
    return {};
  }

  [[nodiscard]] bool is_new(const ReadRecord& record) const {
    const auto end = ends_.find({.stream = record.stream_id, .shard = record.shard});
    return end != ends_.end() && record.offset >= end->second.offset;
  }

  // All that was there at the start has been handed out. Never so where the tail does not follow.
  [[nodiscard]] bool caught_up(const Tail& tail) const {
    const auto places = net::parse_cursor(tail.cursor());
    return places && !ends_.empty() && std::ranges::all_of(ends_, [&](const auto& end) {
             const auto place = places->find(end.first);
             return place == places->end() || place->second.offset >= end.second.offset;
           });
  }

  Outcome follow(Tail& tail) {
    while (!session_.interrupted.load()) {
      // What was printed is shown as soon as nothing else has arrived.
      const bool hidden = std::exchange(hidden_, false);
      auto item = tail.next(hidden ? std::chrono::milliseconds(0) : kWait);
      if (!item) return std::unexpected(explain(item.error()));
      if (std::holds_alternative<Tail::End>(*item)) return ExitCode::kOk;
      if (const auto* gap = std::get_if<Gap>(&*item)) {
        session_.terminal.status(gap_text(*gap));
      } else if (const auto* record = std::get_if<ReadRecord>(&*item)) {
        if (keep_last_ && is_new(*record) && caught_up(tail)) release_kept();
        if (show(*record)) return ExitCode::kOk;
      } else {
        TRY(rest(tail, std::get<Tail::Idle>(*item), hidden));
      }
      TRY(keep_up(tail));
    }
    return ExitCode::kInterrupted;
  }

  [[nodiscard]] Error explain(const Error& error) const {
    std::string text = with_advice(error).message();
    if (error.code() == Errc::kOffsetOutOfRange && !resumed_) {
      text += "; 'logctl tail -f' without --from waits for new records";
    }
    if (error.code() == Errc::kOtherHistory) {
      text += "; read again with --from";
      if (options_.cursor_file) text += fmt::format(", or delete '{}'", *options_.cursor_file);
    }
    const bool never_there =
        error.code() == Errc::kNotFound || error.code() == Errc::kOffsetOutOfRange;
    if (resumed_ && options_.cursor_file && (never_there || error.code() == Errc::kTrimmed)) {
      text += fmt::format(" (started with the cursor in '{}'{})", *options_.cursor_file,
                          never_there ? "; remove that file to start again" : "");
    }
    return {error.code(), std::move(text)};
  }

  // True when enough was shown.
  bool show(const ReadRecord& record) {
    const std::uint64_t next = record.offset.value() + 1;
    const auto end = options_.reverse ? std::nullopt : options_.to_offset;
    if (end && next > *end) return true;
    // The cursor is to end where the output does.
    const bool last = end && next == *end;
    if (last) end_after_ = record.append_time;
    // Behind the last match that was asked for, others only surround it.
    const bool matches = !enough() && (!options_.context.any() || query_.matches(record));
    if (!matches && !options_.context.any()) return last;
    std::erase_if(asked_, [&](const query::AskedField& field) {
      return query::value_of(field.name, record).has_value();
    });
    std::string text = print_record(record, options_.print);
    if (matches) {
      take(context_.on_match(text));
    } else if (const auto piece = context_.on_other(std::move(text))) {
      if (!keep_last_) {
        session_.terminal.data(piece->text);
        hidden_ = true;
      } else if (!kept_.empty()) {
        kept_.back().text += piece->text;
      }
    }
    return last || (enough() && !context_.continues());
  }

  // Says once why nothing was found, or that what the query excludes does not exist.
  void give_hint() {
    std::vector<query::AskedField> asked = std::exchange(asked_, {});
    if (shown_ > 0) {
      std::erase_if(asked, [](const query::AskedField& field) { return !field.excluded; });
    }
    const auto hint = search_hint(session_.client, where_, std::move(asked));
    if (hint) session_.terminal.status(*hint);
  }

  [[nodiscard]] bool enough() const { return options_.count_max && shown_ >= *options_.count_max; }

  // Prints a match with what stands before it, or keeps it.
  void take(ContextLines::Piece match) {
    if (!keep_last_) return print(match);
    kept_.push_back(std::move(match));
    if (kept_.size() > keep_max_) kept_.pop_front();
  }

  void print(const ContextLines::Piece& match) {
    const OutputFormat format = options_.print.format;
    const bool for_programs =
        !options_.print.record_template &&
        (format == OutputFormat::kJson || format == OutputFormat::kJsonPretty ||
         format == OutputFormat::kLogfmt);
    if (match.after_a_break && shown_ > 0 && !for_programs) session_.terminal.data("--\n");
    if (match.is_cut) {
      session_.terminal.status(fmt::format("-- the records before the next match are cut to {} --",
                                           exact_size(ContextLines::kBytesMax)));
    }
    session_.terminal.data(match.text);
    hidden_ = true;
    ++shown_;
  }

  void release_kept() {
    if (options_.by_event_time) std::ranges::reverse(kept_);
    for (const ContextLines::Piece& match : kept_) print(match);
    kept_.clear();
    keep_last_ = false;
  }

  // `shortly`: the tail has not waited for anything.
  Result<void> rest(Tail& tail, const Tail::Idle& idle, bool shortly) {
    // What was kept back is the last there is; else the tail only waits in the midst of it.
    if (keep_last_ && caught_up(tail)) release_kept();
    session_.terminal.flush();
    if (idle.stalled && !stall_told_) {
      session_.terminal.status(fmt::format("-- waiting: {} --", idle.stalled->describe()));
    }
    stall_told_ = idle.stalled.has_value();
    if (!shortly && !stall_told_) give_hint();
    return shortly ? Result<void>() : save_cursor(tail);
  }

  Result<void> keep_up(Tail& tail) {
    const auto now = std::chrono::steady_clock::now();
    if (now - flushed_at_ >= kFlushEvery) {
      flushed_at_ = now;
      session_.terminal.flush();
    }
    if (now - saved_at_ < kCursorEvery) return {};
    return save_cursor(tail);
  }

  // Resumes after the last record that was shown or left out. The tail itself may have gone on far
  // behind to_offset: it looks for a record that passes its filter.
  [[nodiscard]] std::string cursor(const Tail& tail) const {
    std::string text = tail.cursor();
    if (!options_.to_offset) return text;
    auto places = net::parse_cursor(text);
    if (!places) return text;
    for (auto& [shard, next] : *places) {
      // A read that begins behind its end does not go back.
      const auto begin = begins_.find(shard);
      const net::TailPlace first =
          begin == begins_.end() ? net::TailPlace{.offset = options_.start.offset} : begin->second;
      const net::TailPlace end{.offset = Offset(*options_.to_offset), .after = end_after_};
      const net::TailPlace& last = first.offset < end.offset ? end : first;
      if (last.offset < next.offset) next = last;
    }
    return net::format_cursor(*places);
  }

  // After the output it stands for is where it cannot be lost: else both a loss of power and the
  // next read would leave it out.
  Result<void> save_cursor(Tail& tail) {
    if (!options_.cursor_file || keep_last_) return {};
    saved_at_ = std::chrono::steady_clock::now();
    std::string place = cursor(tail);
    if (place.empty() || place == saved_) return {};
    session_.terminal.sync();
    TRY(store_cursor(*options_.cursor_file, place));
    saved_ = std::move(place);
    return {};
  }

  Session& session_;
  const ReadOptions& options_;
  query::Query query_;
  // The fields of the query that no record had so far.
  std::vector<query::AskedField> asked_;
  // Only the streams and the shard.
  TailOptions where_;
  bool keep_last_ = false;
  std::uint64_t keep_max_ = 0;
  // Of a tail that keeps and follows: the shards' ends when it began.
  net::TailPositions ends_;
  // Begins after a cursor: this one.
  net::TailPositions begins_;
  // Append time of the record before to_offset, once it was read.
  std::optional<TimeUs> end_after_;
  bool resumed_ = false;
  // The terminal has output that is not flushed.
  bool hidden_ = false;
  bool stall_told_ = false;
  std::uint64_t shown_ = 0;
  ContextLines context_;
  std::deque<ContextLines::Piece> kept_;
  std::string saved_;
  std::chrono::steady_clock::time_point saved_at_;
  std::chrono::steady_clock::time_point flushed_at_;
};

}  // namespace

Outcome run_read(Session& session, const ReadOptions& options) {
  ReadOptions adapted = options;
  adapted.print.color = session.terminal.color();
  adapted.print.zone = session.global.zone;
  if (session.terminal.data_is_tty()) adapted.print.escaping = Escaping::kVisible;
  TRY_ASSIGN(wanted, query::Query::parse(options.query));
  std::vector<query::Condition> highlights = wanted.highlights();
  if (options.highlight) {
    auto pattern = query::Condition::pattern(*options.highlight);
    if (!pattern) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("'{}' is not a regular expression: {}", *options.highlight,
                              pattern.error().message()));
    }
    highlights = {*std::move(pattern)};
  }
  if (adapted.print.color && !highlights.empty()) {
    adapted.print.decorate = make_highlighter(std::move(highlights));
  }
  if (options.count_max == 0) return ExitCode::kOk;
  Reader reader(session, adapted, std::move(wanted));
  return reader.run();
}

namespace {

// How often an idle count looks whether it was interrupted.
constexpr std::chrono::milliseconds kCountWait{200};
constexpr std::uint64_t kProgressEvery = 100'000;

// Says which fields or numbers the records lack.
void explain_counts(Session& session, const TailOptions& where, const query::Query& wanted,
                    const CountBy& by, const RecordTally& tally) {
  std::vector<query::AskedField> asked = wanted.asked_fields();
  if (tally.total() > 0) {
    std::erase_if(asked, [](const query::AskedField& field) { return !field.excluded; });
  }
  if (const auto name = tally.missing_field()) {
    session.terminal.status(count_by_hint(session.client, where, *name, tally.other_fields()));
  }
  if (!by.of.empty() && tally.with_numbers() < tally.total()) {
    session.terminal.status(fmt::format("{} of {} records have no number in '{}'",
                                        grouped(tally.total() - tally.with_numbers()),
                                        grouped(tally.total()), by.of));
    if (tally.with_numbers() == 0) asked.push_back({.name = by.of, .value = {}});
  }
  const auto hint = search_hint(session.client, where, std::move(asked));
  if (hint) session.terminal.status(*hint);
}

}  // namespace

Outcome run_count(Session& session, const CountOptions& options) {
  const ReadOptions& records = options.records;
  const std::string since = records.event_since ? since_text(*records.event_since) : "";
  TRY_ASSIGN(wanted, query::Query::parse(records.query + " " + since));
  RecordTally tally(options.by,
                    session.global.zone == Zone::kUtc ? TimeZone::utc() : TimeZone::local());
  TailOptions what{.start = records.start,
                   .until = records.until,
                   .count = tally.request(),
                   .skip_gaps = records.skip_gaps};
  wanted.apply_to(what);
  const auto named = choose_streams(session.client, records.streams, what);
  if (!named) return std::unexpected(with_advice(named.error()));
  const TailOptions where{.streams = what.streams, .shard = what.shard};
  const auto opened = session.client.tail(std::move(what));
  if (!opened) return std::unexpected(with_advice(opened.error()));
  while (!session.interrupted.load()) {
    const auto item = (*opened)->next(kCountWait);
    if (!item) return std::unexpected(with_advice(item.error()));
    if (std::holds_alternative<Tail::End>(*item)) break;
    if (const auto* gap = std::get_if<Gap>(&*item)) {
      session.terminal.status(gap_text(*gap));
    }
    const std::uint64_t before = tally.total();
    TRY(tally.add(query::counts_in(tally.request(), *item)));
    if (tally.total() / kProgressEvery > before / kProgressEvery) {
      session.terminal.progress(fmt::format("{} records counted", grouped(tally.total())));
    }
  }
  session.terminal.data(options.format == ListFormat::kJson ? tally.json()
                                                            : tally.chart(session.global.zone));
  if (!session.interrupted.load()) {
    explain_counts(session, where, wanted, options.by, tally);
    return ExitCode::kOk;
  }
  session.terminal.status("interrupted: not all records were counted");
  return ExitCode::kInterrupted;
}

}  // namespace lignum::cli
