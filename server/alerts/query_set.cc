#include "server/alerts/query_set.h"

#include <algorithm>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/payload.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/query/condition.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/query.h"
#include "storage/query/unicode.h"
#include "storage/text/encoding.h"

namespace lignum::server::alerts {

namespace {

// A longer word is found by its beginning, which bounds the automaton.
constexpr std::size_t kWordBytesMax = 24;
constexpr std::size_t kWordsPerQueryMax = 16;

using Words = std::vector<std::string_view>;

std::size_t shortest(const Words& words) {
  return words.empty() ? 0 : std::ranges::min(words, {}, &std::string_view::size).size();
}

// Whether every record that matches the text or field condition `node` contains its literal.
bool requires_its_literal(const query::Node& node) {
  return !node.condition.literal().empty() && node.name != query::kLineName && !node.tests_stream();
}

// Returns words of which every matching record has at least one, or none if that is not known.
// The rules are those of query::Prefilter.
Words required_words(const query::Node& node) {
  using Kind = query::Node::Kind;
  Words words;
  if (node.kind == Kind::kAll) {
    for (const query::Node& child : node.children) {
      Words other = required_words(child);
      if (shortest(other) > shortest(words)) words = std::move(other);
    }
  } else if (node.kind == Kind::kAny) {
    for (const query::Node& child : node.children) {
      const Words more = required_words(child);
      if (more.empty() || words.size() + more.size() > kWordsPerQueryMax) return {};
      words.insert(words.end(), more.begin(), more.end());
    }
  } else if (node.kind == Kind::kText || node.kind == Kind::kField) {
    const std::string_view literal = node.condition.literal();
    if (requires_its_literal(node)) words.push_back(literal.substr(0, kWordBytesMax));
  }
  return words;
}

// The escapes that JSON lines commonly have stand for characters that are in no word.
bool may_hide_words(std::string_view text) {
  constexpr std::string_view kHarmless = "nrt\"\\/";
  for (std::size_t at = text.find('\\'); at < text.size(); at = text.find('\\', at + 1)) {
    if (at + 1 == text.size() || !kHarmless.contains(text[at + 1])) return true;
  }
  return text.contains('\x1b') || query::may_hide_literals(text);
}

std::string_view text_in(Bytes bytes) {
  return {reinterpret_cast<const char*>(bytes.data()), bytes.size()};
}

}  // namespace

QuerySet::QuerySet(std::vector<query::Query> queries)
    : queries_(std::move(queries)), seen_(queries_.size()) {
  std::vector<Words> words;
  words.reserve(queries_.size());
  for (const query::Query& query : queries_) {
    for (const std::string_view word : words.emplace_back(required_words(query.root()))) {
      add_columns(word);
    }
  }
  for (char c = 'A'; c <= 'Z'; ++c) {
    columns_.at(static_cast<unsigned char>(c)) =
        columns_.at(static_cast<unsigned char>(ascii_lower(c)));
  }
  transitions_.resize(width_);
  for (std::uint32_t query = 0; query < queries_.size(); ++query) {
    for (const std::string_view word : words[query]) add_word(word, query);
    if (!words[query].empty()) {
      indexed_.push_back(query);
      continue;
    }
    for (std::size_t bit = 0; bit < unindexed_.size(); ++bit) {
      if ((queries_[query].levels() >> bit & 1U) != 0) unindexed_.at(bit).push_back(query);
    }
  }
  link_suffixes();
}

void QuerySet::add_columns(std::string_view word) {
  for (const char c : word) {
    std::uint8_t& column = columns_.at(static_cast<unsigned char>(c));
    if (column == 0) column = static_cast<std::uint8_t>(width_++);
  }
}

void QuerySet::add_word(std::string_view word, std::uint32_t query) {
  std::size_t state = 0;
  for (const char c : word) {
    const std::size_t cell = state * width_ + columns_.at(static_cast<unsigned char>(c));
    if (transitions_[cell] == 0) {
      transitions_[cell] = static_cast<std::uint32_t>(states_.size());
      states_.emplace_back();
      transitions_.resize(transitions_.size() + width_);
    }
    state = transitions_[cell];
  }
  states_[state].queries.push_back(query);
}

void QuerySet::link_suffixes() {
  // States and their longest proper suffixes, in breadth-first order.
  std::deque<std::pair<std::uint32_t, std::uint32_t>> queue = {{0, 0}};
  for (; !queue.empty(); queue.pop_front()) {
    const auto [state, suffix] = queue.front();
    states_[state].next_match =
        states_[suffix].queries.empty() ? states_[suffix].next_match : suffix;
    for (std::size_t column = 0; column < width_; ++column) {
      std::uint32_t& next = transitions_[state * width_ + column];
      const std::uint32_t fallback = state == 0 ? 0 : transitions_[suffix * width_ + column];
      if (next == 0) {
        next = fallback;
      } else {
        queue.emplace_back(next, fallback);
      }
    }
  }
}

bool QuerySet::find_words(std::string_view text) {
  if (may_hide_words(text)) return false;
  std::size_t state = 0;
  for (const char c : text) {
    state = transitions_[state * width_ + columns_[static_cast<unsigned char>(c)]];
    for (std::size_t match = state; match != 0; match = states_[match].next_match) {
      for (const std::uint32_t query : states_[match].queries) {
        if (std::exchange(seen_[query], records_) != records_) candidates_.push_back(query);
      }
    }
  }
  return true;
}

void QuerySet::evaluate(std::span<const std::uint32_t> queries, const ReadRecord& record) {
  const std::uint32_t level = level_bit(record.level);
  for (const std::uint32_t position : queries) {
    const query::Query& query = queries_[position];
    if ((query.levels() & level) == 0) continue;
    ++evaluations_;
    if (query.filters_only_levels() || query.matches(record)) matches_.push_back(position);
  }
}

std::span<const std::uint32_t> QuerySet::matching(const ReadRecord& record) {
  ++records_;
  candidates_.clear();
  matches_.clear();
  evaluate(unindexed_.at(static_cast<std::size_t>(std::countr_zero(level_bit(record.level)))),
           record);
  if (indexed_.empty()) return matches_;
  const bool is_plain =
      find_words(text_in(record.value)) && find_words(text_in(record.key.value_or(Bytes()))) &&
      std::ranges::all_of(record.fields,
                          [this](const FieldView& field) { return find_words(field.value); });
  evaluate(is_plain ? candidates_ : indexed_, record);
  return matches_;
}

}  // namespace lignum::server::alerts
