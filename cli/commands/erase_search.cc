#include "cli/commands/erase_search.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "cli/config/session.h"
#include "cli/output/record_printer.h"
#include "net/client/client.h"
#include "net/client/tail/tail_query.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/query/condition.h"
#include "storage/query/exact_matching.h"
#include "storage/query/json_normalization.h"
#include "storage/query/matching.h"
#include "storage/query/query.h"
#include "storage/text/encoding.h"
#include "storage/text/utf8.h"

namespace lignum::cli {

namespace {

// How often an idle search checks for an interruption.
constexpr std::chrono::milliseconds kEraseWait{200};
// The parts of a split record are expected within this append time of each other.
constexpr Duration kPartSpreadMax = kHour;
// The memory for split records whose remaining parts are awaited. A writer can forge any number.
constexpr std::size_t kOpenPartBytesMax = std::size_t{128} << 20;

using query::contains_in_any_form;

// True if a name or a value of the record contains `text`.
bool has_text(const ReadRecord& record, std::string_view text) {
  bool found = false;
  const auto visit = [&](std::string_view each) {
    found = found || contains_in_any_form(each, text);
  };
  for (const FieldView& field : record.fields) {
    visit(field.name);
    // The Loki and OpenTelemetry inputs keep a malformed message in this field.
    if (field.name.ends_with("undecodable")) visit(decode_base64(field.value).value_or(""));
  }
  query::each_value(record,
                    [&](std::string_view /*name*/, std::string_view value) { visit(value); });
  return found;
}

struct PartMark {
  std::string_view id;
  std::uint64_t ordinal = 0;
  bool is_last = false;
};

std::optional<PartMark> part_mark_of(const ReadRecord& record) {
  PartMark mark;
  for (const FieldView& field : record.fields) {
    const std::string_view value = field.value;
    if (field.name == "partial_id") mark.id = value;
    if (field.name == "partial_last") mark.is_last = value == "true";
    if (field.name == "partial_ordinal") {
      (void)std::from_chars(value.data(), value.data() + value.size(), mark.ordinal);
    }
  }
  return mark.id.empty() || mark.ordinal == 0 ? std::nullopt : std::optional(mark);
}

EraseTarget erase_target_of(const ReadRecord& record) {
  return {.shard = record.shard,
          .position = {.offset = record.offset, .append_time = record.append_time}};
}

// Leaves of a query's tree.
using QueryTerms = std::set<const query::Node*>;

void add_matching_terms(const query::Node& node, const ReadRecord& record, QueryTerms& terms) {
  if (node.children.empty() && query::matches(node, record)) terms.insert(&node);
  for (const query::Node& child : node.children) add_matching_terms(child, record, terms);
}

// Evaluates a query for a record that matches exactly these of its terms.
bool holds_with_terms(const query::Node& node, const QueryTerms& terms) {
  if (node.children.empty()) return terms.contains(&node);
  const auto holds = [&](const query::Node& child) { return holds_with_terms(child, terms); };
  if (node.kind == query::Node::Kind::kNot) return !holds(node.children.front());
  return node.kind == query::Node::Kind::kAll ? std::ranges::all_of(node.children, holds)
                                              : std::ranges::any_of(node.children, holds);
}

// True if the text has the name and the value of a comparison as a JSON member: "id":7.
bool has_member_text(const query::Node& term, std::string_view text) {
  if (!term.written) return false;
  const std::string name = fmt::format("\"{}\":", term.name);
  for (auto at = text.find(name); at != std::string_view::npos; at = text.find(name, at)) {
    const std::size_t end = std::min(text.find_first_of(",}", at + name.size()), text.size());
    if (term.written->is_in(text.substr(at, end - at))) return true;
    at = end;
  }
  return false;
}

// A part of a JSON line cannot be parsed, so its members are recognized by their text.
bool part_matches_exactly(const query::Node& root, const ReadRecord& part) {
  QueryTerms terms;
  add_matching_terms(root, part, terms);
  std::erase_if(terms, [&](const query::Node* term) {
    return !query::matches_exactly(*term, part) && !has_member_text(*term, as_text(part.value));
  });
  return holds_with_terms(root, terms);
}

// Joins the parts of split records, and reports those that match. Parts can arrive in any order,
// because a shipper may spread them over the shards, and more than once.
class PartJoiner {
 public:
  explicit PartJoiner(const EraseSearch& search) : search_(search) {}

  void add(const ReadRecord& record, const PartMark& mark, bool in_range) {
    constexpr std::size_t kOverheadBytes = 384;
    constexpr std::size_t kTermBytes = 48;
    const std::string id(mark.id);
    Content content{.edges = edges_of(record),
                    .terms = {},
                    .has_text = search_.text && has_text(record, *search_.text)};
    add_matching_terms(search_.wanted.root(), record, content.terms);
    SplitRecord& split = open_[id];
    // Another record has had this ID, and its writer did not finish it.
    const auto known = split.contents.find(mark.ordinal);
    if (known != split.contents.end() && known->second != content) close(std::exchange(split, {}));
    split.contents[mark.ordinal] = content;
    split.parts.push_back(erase_target_of(record));
    if (mark.is_last) split.count = mark.ordinal;
    split.selected =
        split.selected || (in_range && holds_with_terms(search_.wanted.root(), content.terms));
    split.is_exact = split.is_exact || part_matches_exactly(search_.wanted.root(), record);
    const std::size_t bytes =
        kOverheadBytes + id.size() + content.edges.size() + kTermBytes * content.terms.size();
    split.bytes += bytes;
    bytes_ += bytes;
    // With a remainder, a second copy of the record has begun.
    if (split.is_complete() && split.parts.size() % split.count == 0) {
      close(split);
      open_.erase(id);
    }
    if (bytes_ > kOpenPartBytesMax) close_all();
  }

  void close_all() {
    for (const auto& [id, split] : std::exchange(open_, {})) close(split);
  }

  // The number of selected records that were closed without all of their parts.
  [[nodiscard]] std::uint64_t incomplete() const { return incomplete_; }

 private:
  // What is kept of a part.
  struct Content {
    // The result of edges_of().
    std::string edges;
    QueryTerms terms;
    bool has_text = false;

    bool operator==(const Content&) const = default;
  };

  struct SplitRecord {
    std::vector<EraseTarget> parts;
    // By ordinal.
    std::map<std::uint64_t, Content> contents;
    // The ordinal of the last part; 0 until that has arrived.
    std::uint64_t count = 0;
    std::size_t bytes = 0;
    // A part is in the range, and matches the query by itself.
    bool selected = false;
    bool is_exact = false;

    [[nodiscard]] bool is_complete() const {
      return count > 0 && contents.size() == count && contents.rbegin()->first == count;
    }
  };

  // Returns the value without its middle, which a text that crosses a cut cannot reach. A NUL takes
  // its place, because no command-line argument contains one.
  [[nodiscard]] std::string edges_of(const ReadRecord& record) const {
    // A byte takes 7 if it is escaped twice. The remainder is for color codes.
    const std::size_t reach = 256 + 8 * (search_.text ? search_.text->size() : 0);
    const std::string_view value = as_text(record.value);
    if (value.size() <= 2 * reach) return std::string(value);
    return fmt::format("{}{}{}", value.substr(0, reach), '\0', value.substr(value.size() - reach));
  }

  void close(const SplitRecord& split) {
    constexpr std::size_t kShownBytes = 200;
    bytes_ -= split.bytes;
    if (!split.selected) return;
    std::string joined;
    QueryTerms terms;
    bool part_has_text = false;
    for (const auto& [ordinal, content] : split.contents) {
      if (ordinal > 1 && !split.contents.contains(ordinal - 1)) joined += '\0';
      joined += content.edges;
      terms.insert(content.terms.begin(), content.terms.end());
      part_has_text = part_has_text || content.has_text;
    }
    // Another part may have a term that the query excludes.
    if (!holds_with_terms(search_.wanted.root(), terms)) return;
    if (!split.is_complete()) ++incomplete_;
    if (search_.text && !part_has_text && !contains_in_any_form(joined, *search_.text)) return;
    const auto show = [&] {
      const EraseTarget& first = split.parts.front();
      const std::string_view start = split.contents.begin()->second.edges;
      return fmt::format("{}/{} from offset {}, in {} parts: {}...\n",
                         search_.where.streams.front(), first.shard.value(),
                         first.position.offset.value(), split.parts.size(),
                         visible(start.substr(0, utf8_boundary(start, kShownBytes))));
    };
    search_.on_match({.targets = split.parts, .is_exact = split.is_exact, .show = show});
  }

  const EraseSearch& search_;
  std::map<std::string, SplitRecord> open_;
  std::size_t bytes_ = 0;
  std::uint64_t incomplete_ = 0;
};

Result<void> scan_to_erase(Session& session, TailOptions what,
                           const CopyableFunction<void(const Gap&)>& on_gap,
                           const CopyableFunction<void(const ReadRecord&)>& on_record) {
  TRY_ASSIGN(tail, session.client.tail(std::move(what)));
  while (!session.interrupted.load()) {
    TRY_ASSIGN(item, tail->next(kEraseWait));
    if (std::holds_alternative<Tail::End>(item)) break;
    if (const auto* gap = std::get_if<Gap>(&item)) on_gap(*gap);
    if (const auto* record = std::get_if<ReadRecord>(&item)) on_record(*record);
  }
  return {};
}

// The first and the last part in each shard that the range and the query select.
using SelectedParts = std::map<ShardNumber, std::pair<RecordPosition, RecordPosition>>;

// Reads all parts around the selected ones, because the query and the range may have left out some
// that belong to the same records.
Result<void> search_split_records(Session& session, const EraseSearch& search,
                                  const SelectedParts& selected) {
  WallTime first = WallTime::max();
  WallTime last;
  for (const auto& [shard, range] : selected) {
    first = std::min(first, range.first.append_time);
    last = std::max(last, range.second.append_time);
  }
  TailOptions what = search.where;
  what.start = {.kind = TailStart::Kind::kTime, .time = first - kPartSpreadMax};
  what.until = last + kPartSpreadMax;
  // A gap outside the selected offsets at most leaves a record incomplete.
  what.skip_gaps = true;
  TRY_ASSIGN(parts, query::Query::parse("partial_id:*"));
  apply_query(parts, what);
  const auto overlaps = [&](ShardNumber shard, Offset from, Offset to) {
    const auto range = selected.find(shard);
    return range != selected.end() && to > range->second.first.offset &&
           from <= range->second.second.offset;
  };
  const auto on_gap = [&](const Gap& gap) {
    if (overlaps(gap.shard, gap.from, gap.to)) search.on_gap(gap);
  };
  PartJoiner joiner(search);
  TRY(scan_to_erase(session, std::move(what), on_gap, [&](const ReadRecord& record) {
    const auto mark = part_mark_of(record);
    const bool in_range = overlaps(record.shard, record.offset, record.offset.next());
    if (mark) joiner.add(record, *mark, in_range);
  }));
  if (session.interrupted.load()) return {};
  joiner.close_all();
  if (joiner.incomplete() > 0) {
    session.terminal.notice(fmt::format(
        "-- parts are missing from {} of the split records of {}, so a piece of a match "
        "may remain; the query 'partial_id:*' shows the parts --",
        joiner.incomplete(), search.where.streams.front()));
  }
  return {};
}

}  // namespace

Result<void> search_to_erase(Session& session, const EraseSearch& search) {
  TailOptions what = search.where;
  apply_query(search.wanted, what);
  if (search.text) {
    // No query covers the names of fields, so the nodes cannot skip records for the text.
    what.filter = [text = *search.text, others = what.filter](const ReadRecord& record) {
      return (!others || others(record)) && (part_mark_of(record) || has_text(record, text));
    };
  }
  const PrintOptions print{
      .zone = session.global.zone,
      .escaping = session.terminal.data_is_tty() ? Escaping::kVisible : Escaping::kNone};
  SelectedParts parts;
  TRY(scan_to_erase(session, std::move(what), search.on_gap, [&](const ReadRecord& record) {
    const EraseTarget target = erase_target_of(record);
    if (part_mark_of(record)) {
      auto& range = parts.try_emplace(record.shard, target.position, target.position).first->second;
      range.second = target.position;
    } else {
      search.on_match({.targets = {&target, 1},
                       .is_exact = query::matches_exactly(search.wanted.root(), record),
                       .show = [&] { return print_record(record, print); }});
    }
  }));
  if (parts.empty() || session.interrupted.load()) return {};
  return search_split_records(session, search, parts);
}

}  // namespace lignum::cli
