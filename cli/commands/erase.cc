// `logctl erase`: shows the records that match a filter and, after confirmation, erases them.

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <re2/re2.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <iterator>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/commands/erase_alerts.h"
#include "cli/commands/read.h"
#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "cli/output/record_printer.h"
#include "cli/output/terminal.h"
#include "net/client/client.h"
#include "net/client/tail/missing_field_hints.h"
#include "net/client/tail/stream_selector.h"
#include "net/client/tail/tail_query.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/query/condition.h"
#include "storage/query/json_normalization.h"
#include "storage/query/matching.h"
#include "storage/query/phrase.h"
#include "storage/query/query.h"
#include "storage/query/unicode.h"
#include "storage/text/units.h"

namespace lignum::cli {

namespace {

constexpr const char* kEraseHelp = R"(
Shows how many records match the filters and the first ten, and asks for confirmation. If standard
input is not a terminal, --yes is required. The records are then erased permanently: readers no
longer get them, every node removes them from its disk, and later backups omit them.
Other records keep their offsets. The filters are those of 'count'; at least one is required.
A filter that is empty or matches blank text is refused, because an unset variable produces one.
For a secret, use --text: it has no syntax, and also searches keys and field names.

Examples:
  logctl erase app --text 'pa$$word' --dry-run      # only shows the records
  logctl erase app --text 'pa$$word'
  logctl erase 'app-*' user_id=1234 --yes

Needs the permissions read and manage. Earlier backups still have the records.)";

constexpr const char* kRemainingCopies = R"(copies remain:
  - on each node's disk until it has rewritten the affected segments; 'logctl stat' shows that
  - on nodes that are down or cut off, until they have caught up
  - in earlier backups, until they expire; restoring one brings the records back
  - wherever a reader has stored them
if the records held a password or a key, change it)";

struct EraseOptions {
  // Selects the records; only streams, start, until, query, event_since and skip_gaps are used.
  ReadOptions records;
  // If set, only records that contain these bytes are selected.
  std::optional<std::string> text;
  bool yes = false;
  bool dry_run = false;
};

// How often an idle search checks for an interruption.
constexpr std::chrono::milliseconds kEraseWait{200};
constexpr std::uint64_t kExamplesMax = 10;
// The matches are erased whenever this many have been found.
constexpr std::size_t kPendingErasuresMax = 100'000;

std::string records_text(std::uint64_t count) {
  return fmt::format("{} record{}", grouped(count), count == 1 ? "" : "s");
}

// Collects the positions of matches, and erases them shard by shard.
class Eraser {
 public:
  explicit Eraser(Session& session) : session_(session) {}

  [[nodiscard]] std::uint64_t erased() const { return erased_; }

  Result<void> add(const ReadRecord& record) {
    pending_[{std::string(record.stream), record.shard}].push_back(
        {.offset = record.offset, .append_time = record.append_time});
    return ++pending_count_ < kPendingErasuresMax ? Result<void>() : flush();
  }

  Result<void> flush() {
    pending_count_ = 0;
    for (auto& [shard, records] : std::exchange(pending_, {})) {
      const auto& [stream, number] = shard;
      const std::size_t count = records.size();
      if (const auto done = session_.client.erase(stream, number, std::move(records)); !done) {
        return explain(done.error(),
                       {.what = fmt::format("the selection in {}/{}", stream, number.value()),
                        .done = "erased"});
      }
      erased_ += count;
      session_.terminal.progress(records_text(erased_) + " erased");
    }
    return {};
  }

 private:
  Session& session_;
  std::map<std::pair<std::string, ShardNumber>, std::vector<RecordPosition>> pending_;
  std::size_t pending_count_ = 0;
  std::uint64_t erased_ = 0;
};

// True if a name or a value of the record contains `text`, as it is or with JSON escapes.
bool has_text(const ReadRecord& record, std::string_view text) {
  bool found = false;
  std::string buffer;
  const auto visit = [&](std::string_view each) {
    found = found || each.contains(text) || query::unescaped(each, buffer).contains(text);
  };
  for (const FieldView& field : record.fields) visit(field.name);
  query::each_value(record,
                    [&](std::string_view /*name*/, std::string_view value) { visit(value); });
  return found;
}

// No query covers the names of fields, so the nodes cannot skip records for the text.
void require_text(const std::string& text, TailOptions& options) {
  options.filter = [text, others = options.filter](const ReadRecord& record) {
    return (!others || others(record)) && has_text(record, text);
  };
}

// Returns the number of matches. Passes them to `eraser` or, if that is null, prints the first.
Result<std::uint64_t> find_matches(Session& session, const EraseOptions& options, Eraser* eraser) {
  const ReadOptions& records = options.records;
  const std::string since = records.event_since ? since_text(*records.event_since) : "";
  TRY_ASSIGN(wanted, query::Query::parse(records.query + " " + since));
  TailOptions what{.start = records.start, .until = records.until, .skip_gaps = records.skip_gaps};
  apply_query(wanted, what);
  if (options.text) require_text(*options.text, what);
  TRY(select_streams(session.client, records.streams, what));
  const TailOptions where{.streams = what.streams, .shard = what.shard};
  TRY_ASSIGN(tail, session.client.tail(std::move(what)));
  const PrintOptions print{
      .zone = session.global.zone,
      .escaping = session.terminal.data_is_tty() ? Escaping::kVisible : Escaping::kNone};
  std::uint64_t matches = 0;
  while (!session.interrupted.load()) {
    TRY_ASSIGN(item, tail->next(kEraseWait));
    if (std::holds_alternative<Tail::End>(item)) break;
    if (const auto* gap = std::get_if<Gap>(&item)) session.terminal.status(gap_text(*gap));
    const auto* const record = std::get_if<ReadRecord>(&item);
    if (record == nullptr) continue;
    ++matches;
    if (eraser != nullptr) {
      TRY(eraser->add(*record));
    } else if (matches <= kExamplesMax) {
      session.terminal.data(print_record(*record, print));
    }
  }
  session.terminal.flush();
  if (matches == 0 && !session.interrupted.load()) {
    const auto hint = search_hint(session.client, where, wanted.queried_fields());
    if (hint) session.terminal.status(*hint);
  }
  if (eraser != nullptr && !session.interrupted.load()) TRY(eraser->flush());
  return matches;
}

// Reports a search that failed, was interrupted or found nothing. Returns nullopt for any other.
std::optional<Outcome> early_outcome(Session& session, const Result<std::uint64_t>& matches) {
  if (!matches) return Outcome(std::unexpected(with_advice(matches.error())));
  if (session.interrupted.load()) {
    session.terminal.status("interrupted: not all records were searched");
    return Outcome(ExitCode::kInterrupted);
  }
  if (*matches > 0) return std::nullopt;
  session.terminal.status("nothing to erase: no record matches");
  return Outcome(ExitCode::kOk);
}

Outcome erase_matches(Session& session, const EraseOptions& options) {
  Eraser eraser(session);
  const auto matches = find_matches(session, options, &eraser);
  if ((!matches || session.interrupted.load()) && eraser.erased() > 0) {
    session.terminal.error(fmt::format("stopped after erasing {}; repeat the command to continue",
                                       records_text(eraser.erased())));
  }
  if (const auto outcome = early_outcome(session, matches)) return *outcome;
  session.terminal.status(fmt::format("erased {}\n{}", records_text(*matches), kRemainingCopies));
  return ExitCode::kOk;
}

Outcome run_erase(Session& session, const EraseOptions& options) {
  if (options.yes && !options.dry_run) return erase_matches(session, options);
  const auto matches = find_matches(session, options, nullptr);
  if (const auto outcome = early_outcome(session, matches)) return *outcome;
  if (*matches > kExamplesMax) {
    session.terminal.status(fmt::format("-- only the first {} records are shown --", kExamplesMax));
  }
  const std::string streams = fmt::format("{}", fmt::join(options.records.streams, " "));
  const std::string what =
      fmt::format("This permanently erases {} of {}", records_text(*matches), streams);
  if (options.dry_run) {
    session.terminal.status(what + " (not done: --dry-run)");
    return ExitCode::kOk;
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

bool is_blank(std::string_view text) { return blanks_in(text).size() == text.size(); }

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
  return !fragments.empty() && std::ranges::all_of(fragments, is_blank, &query::Fragment::text);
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

// Refuses the filters that an unset shell variable or a leading dash produces. They would select
// all or nearly all records of the period.
Result<void> check_filters(const ReadArguments& arguments, const std::optional<std::string>& text) {
  FilterFlags filters = arguments.filters;
  std::ranges::copy_if(arguments.positionals, std::back_inserter(filters.matches), is_filter);
  TRY_ASSIGN(filter, query_of(filters));
  TRY_ASSIGN(parsed, query::Query::parse(filter));
  // query_of() omits a --query that is blank.
  if ((text && is_blank(*text)) || (filters.query && is_blank(*filters.query)) ||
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
  return {};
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
                  "delete'");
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
