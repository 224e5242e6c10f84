// `logctl erase`: shows the records that match a filter and, after confirmation, erases them.

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <re2/re2.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <iterator>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/commands/ambiguous_filters.h"
#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/commands/erase_alerts.h"
#include "cli/commands/erase_search.h"
#include "cli/commands/filter_flags.h"
#include "cli/commands/read.h"
#include "cli/config/flag_value.h"
#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "net/client/client.h"
#include "net/client/tail/missing_field_hints.h"
#include "net/client/tail/stream_selector.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/level.h"
#include "storage/query/condition.h"
#include "storage/query/phrase.h"
#include "storage/query/query.h"
#include "storage/query/unicode.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum::cli {

namespace {

constexpr const char* kEraseHelp = R"(
Shows how many records match the filters and the first ten, and asks for confirmation. If standard
input is not a terminal, --yes is required. The records are then erased permanently: readers no
longer get them, every node removes them from its disk, and later backups omit them.
Other records keep their offsets. The filters are those of 'count'; at least one is required.
A filter that is empty or matches blank text is refused, because an unset variable produces one.
Unlike in a search, user=7 compares only that field, and --level needs both ends of its range.
For a secret, use --text: it has no syntax, and also searches keys and field names.
A long record that was stored in parts is erased with all of them. If a stream cannot be searched
or erased, the command says why, continues with the others, and then fails.

Examples:
  logctl erase app --text 'pa$$word' --dry-run      # only shows the records
  logctl erase app --text 'pa$$word'
  logctl erase 'app-*' user_id=1234 --yes

Needs the permissions read and manage. Earlier backups still have the records.)";

// Printed even if nothing matches, because most of these copies outlive their records.
constexpr const char* kRemainingCopies = R"(copies can remain (docs/operating/erasing.md):
  - on each node's disk until it has rewritten the affected segments; 'logctl stat' shows that
  - on nodes that are down or cut off, until they have caught up
  - in earlier backups, until they expire; restoring one brings the records back
  - with tiered streams, also in later backups, as long as they warn of erased records
  - in trimmed or expired records, which stay on disk until the next purge (purge_interval), and
    in a batch that a trim has cut, until you trim past it
  - in alerts, metrics and their history, and rules can still send them to receivers; an
    administrator removes them with 'logctl erase __alerts --text TEXT'
  - in streams that you did not name or may not read
  - in your searches: clear the web UI's recent and saved queries, and the history of your browser
    and shell
  - outside the cluster: in the original log files, in notifications that were sent, in scraped
    metrics, and wherever a reader has stored them
if the records held a password or a key, change it)";

struct EraseOptions {
  // Selects the records; only streams, start, until, query, event_since and skip_gaps are used.
  ReadOptions records;
  // If set, only records that contain these bytes are selected.
  std::optional<std::string> text;
  bool yes = false;
  bool dry_run = false;
};

constexpr std::uint64_t kExamplesMax = 10;
// The matches are erased whenever this many have been found.
constexpr std::size_t kPendingErasuresMax = 100'000;

std::string records_text(std::uint64_t count) {
  return fmt::format("{} record{}", grouped(count), count == 1 ? "" : "s");
}

// One search of all streams, which either shows its first matches or erases all of them. A stream
// or shard that fails is reported and skipped. Otherwise every run would stop at the same place,
// and the secret would stay in all streams after it.
class ErasePass {
 public:
  enum class Mode : std::uint8_t { kPreview, kErase };

  ErasePass(Session& session, const EraseOptions& options, Mode mode)
      : session_(session), options_(options), mode_(mode) {}

  // Fails only before the first stream is searched.
  Result<void> run() {
    const ReadOptions& records = options_.records;
    TRY_ASSIGN(wanted, records.filter());
    TRY_ASSIGN(known, session_.client.list_streams());
    TRY_ASSIGN(source, select_with_deleted(known));
    TailOptions& where = source.tail;
    where.start = records.start;
    where.until = records.until;
    where.skip_gaps = records.skip_gaps;
    const std::vector<std::string> streams = std::exchange(where.streams, {});
    TRY(classify(streams, known));
    for (const std::string& stream : streams) {
      if (session_.interrupted.load()) break;
      where.streams = {stream};
      search(where, wanted);
    }
    session_.terminal.flush();
    if (spared_ > 0) {
      session_.terminal.notice(fmt::format(
          "-- spared {} in which a term is only text and not a field, as above; to erase such "
          "records, put the whole term in double quotes: --query '\"NAME=VALUE\"' --",
          records_text(spared_)));
    } else if (matches_ == 0 && !failure_ && !session_.interrupted.load()) {
      const auto hint = search_hint(session_.client, {.streams = streams, .shard = where.shard},
                                    wanted.queried_fields());
      if (hint) session_.terminal.status(*hint);
    }
    return {};
  }

  // The matches outside compacted streams, and how many of them were shown and erased.
  [[nodiscard]] std::uint64_t matches() const { return matches_; }
  [[nodiscard]] std::uint64_t shown() const { return shown_; }
  [[nodiscard]] std::uint64_t erased() const { return erased_; }
  // The records that a search would find, but that do not match exactly.
  [[nodiscard]] std::uint64_t spared() const { return spared_; }
  // Set if matching records may remain. The reasons have been printed.
  [[nodiscard]] std::optional<Errc> failure() const { return failure_; }
  // True if one of those reasons may be gone in another run.
  [[nodiscard]] bool is_worth_repeating() const { return is_worth_repeating_; }

 private:
  // An undo must not bring a secret back, so a name also selects the deleted streams that had it.
  // Adds those to `known`, the other streams.
  Result<ReadSource> select_with_deleted(std::vector<StreamDescription>& known) {
    ReadOptions plan = options_.records;
    TRY_ASSIGN(deleted, session_.client.list_deleted_streams());
    const auto selects_any = [](const std::string& name, const auto& streams) {
      return std::ranges::any_of(streams, [&](const auto& each) { return selects(name, each); });
    };
    std::erase_if(plan.streams, [&](const std::string& name) {
      return selects_any(name, deleted) && !selects_any(name, known);
    });
    ReadSource source;
    if (!plan.streams.empty()) {
      TRY_ASSIGN(live, select_streams(session_.client, plan));
      source = std::move(live);
    }
    for (StreamDescription& stream : deleted) {
      if (!stream.unreadable && is_named(stream)) source.tail.streams.push_back(stream.name);
      known.push_back(std::move(stream));
    }
    return source;
  }

  [[nodiscard]] static bool selects(const std::string& name, const StreamDescription& stream) {
    if (name == kAllLogs || name == stream.name) return pattern_selects(name, stream);
    return matches_pattern(name, std::string(net::original_name(stream.name)));
  }
  [[nodiscard]] bool is_named(const StreamDescription& stream) const {
    return std::ranges::any_of(options_.records.streams,
                               [&](const std::string& name) { return selects(name, stream); });
  }

  Result<void> classify(const std::vector<std::string>& streams,
                        const std::vector<StreamDescription>& known) {
    std::set<std::string> unlisted(streams.begin(), streams.end());
    for (const StreamDescription& stream : known) {
      const auto policy = stream.config.find("cleanup.policy");
      if (policy != stream.config.end() && policy->second.contains("compact"))
        compacted_[stream.name] = policy->second;
      if (unlisted.erase(stream.name) > 0 || !stream.unreadable || !is_named(stream)) continue;
      report({Errc::kPermissionDenied,
              fmt::format("stream '{}' was not searched, because you may not read it; ask an "
                          "administrator to erase there",
                          stream.name)});
    }
    // A word that was meant as a filter names a stream. Without it, too many records would match.
    for (const std::string& name : unlisted) TRY(session_.client.describe_stream(name));
    return {};
  }

  void search(const TailOptions& where, const query::Query& wanted) {
    stream_ = where.streams.front();
    unerasable_ = 0;
    const auto searched =
        search_to_erase(session_, {.where = where,
                                   .wanted = wanted,
                                   .text = options_.text,
                                   .on_match = std::bind_front(&ErasePass::on_match, this),
                                   .on_gap = std::bind_front(&ErasePass::on_gap, this)});
    flush();
    if (!searched) {
      report({searched.error().code(), fmt::format("cannot search all of stream '{}': {}", stream_,
                                                   with_advice(searched.error()).message())});
    }
    if (unerasable_ == 0) return;
    const std::string& policy = compacted_.at(stream_);
    // With compact,delete there is no compaction, so a tombstone would remove nothing.
    const char* const advice = policy == "compact"
                                   ? "Append a tombstone for each key and wait for the next "
                                     "compaction; if a key is secret or missing,"
                                   : "Remove them with 'logctl streams trim', or";
    report(
        {Errc::kInvalidArgument,
         fmt::format("{} of stream '{}' cannot be erased, because its consumers expect a key in "
                     "every record (cleanup.policy={}). {} copy the other records to a new stream "
                     "and delete this one with --now",
                     records_text(unerasable_), stream_, policy, advice)});
  }

  void on_match(const EraseMatch& match) {
    const std::span<const EraseTarget> targets = match.targets;
    if (!match.is_exact) {
      constexpr std::uint64_t kSparedShownMax = 3;
      if (spared_ < kSparedShownMax) show_spared(match);
      spared_ += targets.size();
      return;
    }
    if (compacted_.contains(stream_)) {
      unerasable_ += targets.size();
      return;
    }
    matches_ += targets.size();
    if (mode_ == Mode::kErase) {
      for (const EraseTarget& each : targets) pending_[each.shard].push_back(each.position);
      pending_count_ += targets.size();
      if (pending_count_ >= kPendingErasuresMax) flush();
    } else if (shown_ < kExamplesMax) {
      shown_ += targets.size();
      session_.terminal.data(match.show());
    }
  }

  // Standard output has only the records that would be erased.
  void show_spared(const EraseMatch& match) {
    constexpr std::size_t kShownBytes = 300;
    const std::string text = match.show();
    const std::size_t end = std::min(text.find('\n'), utf8_boundary(text, kShownBytes));
    session_.terminal.flush();
    session_.terminal.notice("spared: " + visible(text.substr(0, end)));
  }

  void on_gap(const Gap& gap) {
    if (gap.reason == Errc::kTrimmed) return session_.terminal.notice(gap_text(gap));
    report({gap.reason,
            fmt::format("offsets {} to {} of {}/{} are unreadable and were not searched; erase "
                        "again after their repair",
                        gap.from.value(), gap.to.value() - 1, gap.stream, gap.shard.value())});
  }

  void flush() {
    pending_count_ = 0;
    for (auto& [shard, records] : std::exchange(pending_, {})) {
      std::ranges::sort(records, {}, &RecordPosition::offset);
      erase(shard, records);
    }
  }

  void erase(ShardNumber shard, std::span<const RecordPosition> records) {
    if (session_.interrupted.load()) return;
    const auto done = session_.client.erase(stream_, shard, {records.begin(), records.end()});
    if (done) {
      erased_ += records.size();
      return session_.terminal.progress(records_text(erased_) + " erased");
    }
    const Error& error = done.error();
    // A batch that would no longer fit fails its whole request, so bisect to erase the others. Only
    // the message tells this from the limit on ranges. The records of a batch have one append time.
    const WallTime first = records.front().append_time;
    const WallTime last = records.back().append_time;
    if (first < last && error.message().contains("cannot erase only some of the offsets")) {
      const auto middle = std::ranges::upper_bound(records, first + (last - first) / 2, {},
                                                   &RecordPosition::append_time);
      erase(shard, {records.begin(), middle});
      return erase(shard, {middle, records.end()});
    }
    report(
        {error.code(),
         fmt::format("the selection in {}/{} {} erased: {}", stream_, shard.value(),
                     error.outcome_unknown() ? "may or may not be" : "is not", error.message())});
  }

  void report(const Error& error) {
    session_.terminal.flush();
    session_.terminal.error(error.message());
    if (!failure_ || error.outcome_unknown()) failure_ = error.code();
    is_worth_repeating_ = is_worth_repeating_ || error.may_retry() || error.outcome_unknown() ||
                          error.code() == Errc::kOtherHistory;
  }

  Session& session_;
  const EraseOptions& options_;
  const Mode mode_;
  // The cleanup.policy of each stream that requires keys.
  std::map<std::string, std::string> compacted_;
  // The stream that is being searched, and its matches that cannot be erased or are not yet.
  std::string stream_;
  std::uint64_t unerasable_ = 0;
  std::map<ShardNumber, std::vector<RecordPosition>> pending_;
  std::size_t pending_count_ = 0;
  std::uint64_t matches_ = 0;
  std::uint64_t spared_ = 0;
  std::uint64_t shown_ = 0;
  std::uint64_t erased_ = 0;
  std::optional<Errc> failure_;
  bool is_worth_repeating_ = false;
};

// Reports the result of the last pass.
Outcome conclude_erase(Session& session, const EraseOptions& options, const ErasePass& pass) {
  if (pass.erased() > 0) {
    // A call that has failed may have erased some of its records.
    session.terminal.status(fmt::format("erased {}{}\n{}",
                                        pass.erased() < pass.matches() ? "at least " : "",
                                        records_text(pass.erased()), kRemainingCopies));
  }
  if (session.interrupted.load()) {
    session.terminal.notice("interrupted: not all records were searched; repeat the command");
    return ExitCode::kInterrupted;
  }
  if (const auto failure = pass.failure()) {
    return fail(
        *failure,
        fmt::format("the erasure is incomplete, for the reasons above{}",
                    pass.is_worth_repeating() ? "; the same command is safe to repeat" : ""));
  }
  if (pass.matches() > 0) return ExitCode::kOk;
  session.terminal.status(pass.spared() > 0 ? "nothing was erased: no record matches by a field"
                                            : "nothing to erase: no record matches");
  if (options.text && options.text->find_first_of("=:") != std::string::npos) {
    session.terminal.status(
        "-- the name and the value of a field are stored separately; try the value alone --");
  }
  session.terminal.status(kRemainingCopies);
  return ExitCode::kOk;
}

Outcome erase_matches(Session& session, const EraseOptions& options) {
  ErasePass pass(session, options, ErasePass::Mode::kErase);
  if (const auto ran = pass.run(); !ran) return std::unexpected(with_advice(ran.error()));
  return conclude_erase(session, options, pass);
}

Outcome run_erase(Session& session, const EraseOptions& options) {
  TRY(check_ambiguous_filters(session, options.records));
  // The lines are not searched one by one, because "-----END KEY-----" would match other records.
  if (options.text && options.text->contains('\n')) {
    session.terminal.notice(
        "-- the text has a line break, so it is not found where each line is a record; also erase "
        "each secret line by itself --");
  }
  if (options.yes && !options.dry_run) return erase_matches(session, options);
  ErasePass preview(session, options, ErasePass::Mode::kPreview);
  if (const auto ran = preview.run(); !ran) return std::unexpected(with_advice(ran.error()));
  if (preview.matches() == 0 || session.interrupted.load()) {
    return conclude_erase(session, options, preview);
  }
  if (preview.matches() > preview.shown()) {
    session.terminal.status(
        fmt::format("-- only the first {} records are shown --", preview.shown()));
  }
  const std::string streams = fmt::format("{}", fmt::join(options.records.streams, " "));
  // The second search may get further than one that has failed.
  const std::string what = fmt::format("This permanently erases {}{} of {}",
                                       preview.is_worth_repeating() ? "at least " : "",
                                       records_text(preview.matches()), streams);
  if (options.dry_run) {
    session.terminal.status(what + " (not done: --dry-run)");
    return preview.failure().transform(exit_code).value_or(ExitCode::kOk);
  }
  TRY(confirm(session.terminal, what, streams));
  // The preview keeps no positions, because their number has no limit.
  return erase_matches(session, options);
}

// Returns the white space in `text`.
std::string blanks_in(std::string_view text) {
  // Unicode counts these as white space, although they do not separate the words of a query.
  constexpr auto kOthers =
      std::to_array<std::string_view>({"\v", "\f", "\u0085", "\u2028", "\u2029"});
  std::string blanks;
  while (!text.empty()) {
    std::size_t bytes = query::space_bytes(text);
    for (const std::string_view other : kOthers) {
      if (text.starts_with(other)) bytes = other.size();
    }
    blanks += text.substr(0, bytes);
    text.remove_prefix(std::max<std::size_t>(bytes, 1));
  }
  return blanks;
}

bool has_only_blanks(std::string_view text) { return blanks_in(text).size() == text.size(); }

// True if the condition requires nothing but white space of a value.
bool matches_blank(const query::Condition& condition) {
  if (const re2::RE2* const regex = condition.regex()) {
    // A pattern is tested, because its text does not show this: "$A|$B" becomes "secret|".
    // "\b$WORD\b" matches the empty text too, but only at the edge of a word.
    const bool matches_before_word = regex->Match("a", 0, 0, re2::RE2::ANCHOR_BOTH, nullptr, 0);
    return matches_before_word || condition.holds("") || condition.holds(" ") ||
           condition.holds(blanks_in(regex->pattern()));
  }
  const std::vector<query::Fragment> fragments = condition.fragments();
  return !fragments.empty() &&
         std::ranges::all_of(fragments, has_only_blanks, &query::Fragment::text);
}

// True if any part of the query is empty. The other parts do not make up for it: the command would
// still select other records than its author meant, and usually more.
bool has_empty_term(const query::Node& node) {
  // The parser returns this for a query without terms, and for '*', which "$PREFIX*" can become.
  if (node.kind == query::Node::Kind::kAll && node.children.empty()) return true;
  return matches_blank(node.condition) || std::ranges::any_of(node.children, has_empty_term);
}

// True if a term is what "user=$ID" leaves. The parser reads "user=" as a text to search for, which
// the records of every user contain.
bool has_missing_value(const query::Node& node) {
  if (node.bare && (node.value.ends_with('=') || node.value.ends_with(':'))) return true;
  return std::ranges::any_of(node.children, has_missing_value);
}

bool only_excludes(const query::Node& node) {
  using Kind = query::Node::Kind;
  if (node.kind == Kind::kAny) return std::ranges::any_of(node.children, only_excludes);
  return node.kind == Kind::kNot || (node.kind == Kind::kAll && !node.children.empty() &&
                                     std::ranges::all_of(node.children, only_excludes));
}

// Refuses host=web1 --query 'host=web*'. Each seems to narrow the other, but they mean either.
Result<void> check_query_narrows(const FilterFlags& filters) {
  if (!filters.query) return {};
  TRY_ASSIGN(text, query_of({.matches = filters.matches}));
  TRY_ASSIGN(arguments, query::Query::parse(text));
  TRY_ASSIGN(flag, query::Query::parse(*filters.query));
  if (!arguments.root().equality || !flag.root().equality ||
      arguments.root().name != flag.root().name)
    return {};
  return fail(Errc::kInvalidArgument,
              "an argument and --query compare the same field, which would erase the matches of "
              "either; put both in --query, joined by AND or OR");
}

// In a search, "-l debug" means debug and above, which is nearly every record.
Result<void> check_level_range(const std::optional<std::string>& level) {
  if (!level || level->contains("..")) return {};
  TRY_ASSIGN(and_above, parse_level_filter(*level));
  TRY_ASSIGN(alone, parse_level_filter(*level + ".." + *level));
  if (alone == and_above) return {};
  return fail(Errc::kInvalidArgument,
              fmt::format("--level {0} would also erase all higher levels; write {0}..{0} for that "
                          "level alone, or {0}..fatal",
                          *level));
}

// Refuses the filters that an unset shell variable or a leading dash produces. They would select
// all or nearly all records of the period.
Result<void> check_filters(const ReadArguments& arguments, const std::optional<std::string>& text) {
  FilterFlags filters = arguments.filters;
  std::ranges::copy_if(arguments.positionals, std::back_inserter(filters.matches), is_filter);
  TRY_ASSIGN(filter, query_of(filters));
  TRY_ASSIGN(parsed, query::Query::parse(filter));
  // query_of() omits a --query that is blank.
  if ((text && has_only_blanks(*text)) || (filters.query && has_only_blanks(*filters.query)) ||
      (!filter.empty() && has_empty_term(parsed.root()))) {
    return fail(Errc::kInvalidArgument,
                "a filter is empty or matches blank text, so it could match every record; check "
                "for an unset shell variable");
  }
  if (has_missing_value(parsed.root())) {
    return fail(Errc::kInvalidArgument,
                "a term ends in '=' or ':' without a value; check for an unset shell variable, or "
                "use --text to search for such a text");
  }
  // A secret that begins with a dash would select every record except those that have it.
  if (!text && only_excludes(parsed.root())) {
    return fail(Errc::kInvalidArgument,
                "the filter only excludes records, so it would erase all others; to find a text "
                "that begins with '-', use --text, and to erase the others, add 'msg:*'");
  }
  // With --yes, a warning about 'host!=db1 password' would come too late.
  for (const AmbiguousFilter& ambiguous : ambiguous_filters(filters)) {
    if (!ambiguous.excludes) continue;
    return fail(Errc::kInvalidArgument,
                ambiguous.message + ". Otherwise, quote the value within --query");
  }
  TRY(check_level_range(filters.priority));
  return check_query_narrows(filters);
}

class EraseCommand final : public Command {
 public:
  void declare(CLI::App& app) override {
    CLI::App& command = *app.add_subcommand("erase", "Erase the records that match a filter");
    records_.accepts_pipes = false;
    command
        .add_option("STREAM", records_.positionals,
                    "Streams, patterns ('app-*') or one STREAM/SHARD, then filters: host=web1")
        ->required();
    records_.declare_range(command);
    command.add_option("--text", text_, "Only records that contain exactly this text, anywhere");
    records_.filters.declare(command);
    command.get_option("--level")->description("A range of levels, such as debug..debug");
    command.add_flag("--skip-gaps", records_.options.skip_gaps,
                     "Continue after records that are missing or unreadable");
    command.add_flag("-y,--yes", yes_, "Do not show the records or ask for confirmation");
    command.add_flag("--dry-run", dry_run_, "Only show what would be erased");
    command.footer(kEraseHelp);
  }

  Result<Action> prepare(const CLI::App& /*parsed*/, WallTime now) const override {
    TRY_ASSIGN(records, resolve(records_, now));
    TRY(check_filters(records_, text_));
    if (selects_alerts(records)) {
      return prepare_erase_alerts(records_, records,
                                  {.text = text_, .yes = yes_, .dry_run = dry_run_});
    }
    // A word without --query is the name of a stream, so a mistake would select every record.
    if (records.query.empty() && !text_ && !records_.since && !records_.until) {
      return fail(Errc::kInvalidArgument,
                  "erase needs a filter or a time, such as --text WORD (a word by itself names a "
                  "stream); to delete all records, use 'logctl streams trim' or 'logctl streams "
                  "rm --now'");
    }
    if (records_.until) {
      TRY(flag_value("--until", check_minutes_or_months(*records_.until)));
      const bool is_only_filter = records.query.empty() && !text_ && !records_.since;
      if (is_only_filter && parse_time(*records_.until, now).value_or(now) > now) {
        return fail(
            Errc::kInvalidArgument,
            "--until: the time is in the future, so every record would be erased; check it");
      }
    }
    return with_client(
        run_erase,
        EraseOptions{
            .records = std::move(records), .text = text_, .yes = yes_, .dry_run = dry_run_});
  }

 private:
  // Which records to erase.
  ReadArguments records_;
  std::optional<std::string> text_;
  bool yes_ = false;
  bool dry_run_ = false;
};

}  // namespace

std::unique_ptr<Command> make_erase_command() { return std::make_unique<EraseCommand>(); }

}  // namespace lignum::cli
