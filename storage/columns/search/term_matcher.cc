#include "storage/columns/search/term_matcher.h"

#include <re2/filtered_re2.h>
#include <re2/re2.h>
#include <string.h>  // NOLINT(modernize-deprecated-headers): memmem is not in <cstring>.

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <ranges>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "storage/columns/dictionary.h"
#include "storage/columns/search/words.h"
#include "storage/columns/value_splitter.h"
#include "storage/columns/variable_list.h"
#include "storage/parse/line_format.h"
#include "storage/query/condition.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/phrase.h"
#include "storage/query/unicode.h"
#include "storage/text/encoding.h"

namespace lignum::columns {

namespace {

constexpr std::size_t kNotFound = std::string_view::npos;
constexpr std::size_t kTermsMax = 62;
// Shorter literals of a regular expression rule out too little.
constexpr int kAtomBytesMin = 3;
constexpr std::size_t kRegexResultsMax = 1024;

// A combining mark changes the character before it, which may be in a variable or in the shape.
bool has_mark_after_ascii(std::string_view text) {
  for (std::size_t at = query::skip_ascii(text, 0); at < text.size();
       at = query::skip_ascii(text, at)) {
    if (query::class_of(query::character_at(text, at).code) == query::CharacterClass::kMark) {
      return true;
    }
    while (at < text.size() && !is_ascii_byte(text[at])) ++at;
  }
  return false;
}

bool may_change_words(std::string_view text) {
  return text.contains('\x1b') || query::may_hide_literals(text) || has_mark_after_ascii(text);
}

// `text` begins with \u. False if it is no escape, or if its character only separates the ASCII
// words around it, as \u0026 and \u00fc do.
bool escape_may_hide_terms(std::string_view text) {
  constexpr std::size_t kEscapeBytes = 6;
  if (text.size() < kEscapeBytes) return false;
  std::int32_t unit = 0;
  for (const char c : text.substr(2, kEscapeBytes - 2)) {
    const char digit = ascii_lower(c);
    if (!is_hex_digit(digit)) return false;
    unit = 16 * unit + (is_digit(digit) ? digit - '0' : digit - 'a' + 10);
  }
  if (unit < 0x80)
    return query::is_word_character(static_cast<char>(unit)) || unit == '\\' || unit == '\x1b';
  // The two halves of a surrogate pair are in different variables, so the first one decides. Most
  // emoji begin with this one, and none of its characters is normalized.
  if (unit >= 0xD800 && unit <= 0xDFFF) return unit < 0xDC00 && unit != 0xD83D;
  std::string character;
  query::append_character(unit, character);
  return may_change_words(character);
}

// True if a form in which a query compares the text may have an ASCII term that the text lacks. An
// escape other than \u only splits words, unless it takes the first letter of a variable.
bool may_hide_terms(std::string_view text) {
  for (std::size_t at = text.find('\\'); at != kNotFound; at = text.find('\\', at + 1)) {
    const char next = at + 1 < text.size() ? text[at + 1] : '\0';
    if (next == 'u' ? escape_may_hide_terms(text.substr(at))
                    : is_placeholder(next) && next != static_cast<char>(VariableKind::kWord))
      return true;
  }
  return may_change_words(text);
}

bool is_ascii_separator(char c) { return is_ascii_byte(c) && !query::is_word_character(c); }

// The entries of a list, each followed by a line break, so that one scan can search them.
struct JoinedEntries {
  std::string text;
  // The position of each entry, and then the size of the text.
  std::vector<std::uint32_t> starts;
};

JoinedEntries joined_entries(const VariableList& list) {
  JoinedEntries joined{.text = {}, .starts = std::vector<std::uint32_t>(list.entry_count() + 1)};
  for (std::size_t i = 0; i < list.entry_count(); ++i) {
    const std::size_t needed = joined.starts[i] + list.bytes_max(i) + 1;
    if (needed > joined.text.size()) joined.text.resize(needed + needed / 2);
    char* const end = list.write(i, &joined.text[joined.starts[i]]);
    *end = '\n';
    joined.starts[i + 1] = static_cast<std::uint32_t>(end + 1 - joined.text.data());
  }
  joined.text.resize(joined.starts.back());
  return joined;
}

}  // namespace

std::vector<bool> escaped_lists(const Column& column) {
  std::vector<bool> lists;
  for (const Template& each : column.templates) {
    for (const auto [position, list] : each.variables) {
      if (position == 0 || each.text[position - 1] != '\\' ||
          column.lists[list] != VariableKind::kWord)
        continue;
      lists.resize(column.lists.size());
      lists[list] = true;
    }
  }
  return lists;
}

// ---------------------------------------------------------------- the terms of a condition

TermMatcher::TermMatcher(const query::Node& leaf) : leaf_(leaf) {
  condition_ = add_terms(leaf.condition.fragments());
  if (leaf.kind == query::Node::Kind::kField) {
    name_ = add_terms({{.text = leaf.name}});
    markers_ = storage::format_markers(leaf.name);
  }
  // Other names may refer to decoded strings, in which the text can occur anywhere.
  if (leaf.name == query::kLineName) member_ = ascii_lowercase(leaf.condition.json_member());
  if (!member_.empty()) member_ += '"';
  if (leaf.written) written_ = add_terms(leaf.written->fragments());
  if (const re2::RE2* const regex = leaf.condition.regex()) add_regex_terms(*regex);
  for (std::uint8_t kind = 1; kind <= static_cast<std::uint8_t>(kVariableKindLast); ++kind) {
    for (std::size_t i = 0; i < terms_.size(); ++i) {
      if (may_be_in(VariableKind{kind}, terms_[i])) possible_[kind] |= TermSet{1} << i;
    }
  }
}

TermMatcher::~TermMatcher() = default;

TermSet TermMatcher::add_term(Term term) {
  const auto number = static_cast<std::size_t>(std::ranges::find(terms_, term) - terms_.begin());
  if (number == kTermsMax) return 0;
  if (number == terms_.size()) terms_.push_back(std::move(term));
  return TermSet{1} << number;
}

TermSet TermMatcher::add_terms(const std::vector<query::Fragment>& fragments) {
  TermSet added = 0;
  for (const query::Fragment& fragment : fragments) {
    const std::string_view text = fragment.text;
    for (std::size_t at = 0; at < text.size();) {
      const std::size_t begin = at++;
      if (is_in_word(text, begin)) {
        const query::Span word = word_at(text, begin);
        at = word.end;
        added |= add_term({.text = ascii_lowercase(text.substr(begin, at - begin)),
                           .open_start = has_open_start(fragment, word),
                           .open_end = has_open_end(fragment, word)});
      } else if (!is_ascii_byte(text[begin]) && fragment.form) {
        while (at < text.size() && !is_ascii_byte(text[at])) ++at;
        const TermSet term =
            add_term({.text = std::string(text.substr(begin, at - begin)), .form = fragment.form});
        non_ascii_ |= term;
        added |= term;
      }
    }
    added |= add_names(fragment);
  }
  return added;
}

// The words db and ms occur in many JSON lines that lack the member db_ms.
TermSet TermMatcher::add_names(const query::Fragment& fragment) {
  // The last group of a UUID need not have a digit.
  constexpr std::ptrdiff_t kUuidGroupBytes = 12;
  const std::string_view text = fragment.text;
  TermSet added = 0;
  for (query::Span run; run.begin < text.size(); run.begin = run.end + 1) {
    for (run.end = run.begin; run.end < text.size() && query::is_word_character(text[run.end]);)
      ++run.end;
    std::string name = ascii_lowercase(text.substr(run.begin, run.end - run.begin));
    if (name.contains('_') && std::ranges::none_of(name, is_digit) &&
        std::ranges::find_if_not(name, is_hex_digit) - name.begin() < kUuidGroupBytes &&
        !has_open_start(fragment, run) && !has_open_end(fragment, run))
      added |= add_term({.text = std::move(name)});
  }
  names_ |= added;
  return added;
}

void TermMatcher::add_regex_terms(const re2::RE2& regex) {
  auto filter = std::make_unique<re2::FilteredRE2>(kAtomBytesMin);
  int id = 0;
  if (filter->Add(regex.pattern(), regex.options(), &id) != re2::RE2::NoError) return;
  std::vector<std::string> atoms;
  filter->Compile(&atoms);
  for (std::string& atom : atoms) {
    atoms_.push_back(add_terms({{.text = std::move(atom), .open_start = true, .open_end = true}}));
  }
  if (!atoms_.empty()) regex_filter_ = std::move(filter);
}

bool TermMatcher::may_hold(TermSet terms) {
  if (!regex_filter_) return (condition_ & ~terms) == 0;
  if (const auto known = regex_results_.find(terms); known != regex_results_.end()) {
    return known->second;
  }
  if (regex_results_.size() == kRegexResultsMax || !query::may_continue(atoms_.size())) return true;
  std::vector<int> present;
  for (std::size_t atom = 0; atom < atoms_.size(); ++atom) {
    if ((atoms_[atom] & ~terms) == 0) present.push_back(static_cast<int>(atom));
  }
  std::vector<int> possible;
  regex_filter_->AllPotentials(present, &possible);
  return regex_results_[terms] = !possible.empty();
}

// ---------------------------------------------------------------- fixed text

std::size_t TermMatcher::find(const Term& term, std::string_view lowercase, std::size_t from) {
  while (from < lowercase.size()) {
    const void* const found =
        ::memmem(&lowercase[from], lowercase.size() - from, term.text.data(), term.text.size());
    if (found == nullptr) break;
    const auto begin = static_cast<std::size_t>(static_cast<const char*>(found) - lowercase.data());
    const std::size_t end = begin + term.text.size();
    if ((term.open_start || begin == 0 || !is_in_word(lowercase, begin - 1)) &&
        (term.open_end || end == lowercase.size() || !is_in_word(lowercase, end))) {
      return begin;
    }
    // The next candidate is in a later word, or at the end of this one. That keeps the time linear.
    std::size_t word_end = end;
    while (word_end < lowercase.size() && is_in_word(lowercase, word_end)) ++word_end;
    from = std::max(begin + 1, word_end - term.text.size());
  }
  return kNotFound;
}

TermSet TermMatcher::terms_in_text(std::string_view text) const {
  if (terms_.empty() || may_hide_terms(text) || !query::may_continue(text.size() * terms_.size())) {
    return all_terms();
  }
  const std::string lowercase = ascii_lowercase(text);
  // The n of \n is not part of the next word.
  const bool has_escapes = text.contains('\\');
  const bool is_ascii = query::is_ascii(text);
  std::string buffer;
  TermSet found = has_escapes && text.contains("\\u") ? non_ascii_ : 0;
  for (std::size_t i = 0; i < terms_.size(); ++i) {
    const Term& term = terms_[i];
    bool has_term = false;
    if (term.form) {
      has_term = !is_ascii && query::normalized(text, *term.form, buffer).contains(term.text);
    } else {
      has_term =
          has_escapes ? lowercase.contains(term.text) : find(term, lowercase, 0) != kNotFound;
    }
    if (has_term) found |= TermSet{1} << i;
  }
  return found;
}

TermSet TermMatcher::terms_in_value(std::string_view text) const {
  // An access log has a field `status` without containing that word.
  const bool implies_name = std::ranges::any_of(
      markers_, [text](std::string_view marker) { return text.contains(marker); });
  return terms_in_text(text) | (implies_name ? name_ : 0);
}

bool TermMatcher::holds_in_fixed_text(const Template& fixed) const {
  const std::string_view text = fixed.text;
  std::size_t begin = 0;
  for (std::size_t i = 0; i <= fixed.variables.size(); ++i) {
    const bool is_last = i == fixed.variables.size();
    const std::size_t end = is_last ? text.size() : fixed.variables[i].position;
    // For a query, a variable continues the word blk_ that precedes it.
    std::string_view part = text.substr(begin, end - begin);
    while (i > 0 && !part.empty() && !is_ascii_separator(part.front())) part.remove_prefix(1);
    while (!is_last && !part.empty() && !is_ascii_separator(part.back())) part.remove_suffix(1);
    if (!part.empty() && leaf_.condition.holds(part)) return true;
    begin = end + 1;
  }
  return false;
}

TermSet TermMatcher::terms_in(const Template& fixed) {
  const TermSet found = terms_in_value(fixed.text);
  const bool holds = leaf_.condition.is_substring_search() && may_hold(found) &&
                     !fixed.text.contains('\\') && !may_hide_terms(fixed.text) &&
                     holds_in_fixed_text(fixed);
  return holds ? found | kConditionHolds : found;
}

bool TermMatcher::concerns(const Slot& member) const {
  // An array may contain objects.
  return member_.empty() || member.kind == SlotKind::kComposite || !query::is_ascii(member.text) ||
         ascii_lowercase(member.text).contains(member_);
}

TermSet TermMatcher::terms_in(const Slot& member) {
  // A record with this member has the field, so its text is not searched for the written pair.
  if (member.name == leaf_.name && !query::is_msg(leaf_.name) && !query::is_loki_name(leaf_.name))
    return 0;
  const std::string_view text = member.text;
  const TermSet found = terms_in_text(text);
  if (!leaf_.condition.is_substring_search() || !may_hold(found) || may_hide_terms(text)) {
    return found;
  }
  // Every other piece between quotes is a name. A quote at the start ends the previous value.
  bool is_quoted = text.starts_with('"');
  for (const auto piece : std::views::split(text, '"')) {
    if (is_quoted && !piece.empty() && leaf_.condition.holds(std::string_view(piece))) {
      return found | kConditionHolds;
    }
    is_quoted = !is_quoted;
  }
  return found;
}

// ---------------------------------------------------------------- variables

bool TermMatcher::may_be_in(VariableKind kind, const Term& term) {
  if (kind == VariableKind::kVerbatim) return true;
  if (term.form || term.text.contains('_')) return false;
  const auto letters = static_cast<std::size_t>(std::ranges::count_if(term.text, is_letter));
  const bool is_hex = std::ranges::all_of(term.text, is_hex_digit);
  const bool is_whole = !term.open_start && !term.open_end;
  // The words of a UUID have 4, 8 or 12 digits, and a hexadecimal variable has at least 8.
  if (kind == VariableKind::kUuid) return is_hex && (!is_whole || term.text.size() % 4 == 0);
  if (letters == term.text.size() && is_whole) return false;
  if (kind == VariableKind::kHex) return is_hex && (!is_whole || term.text.size() >= 8);
  // A number has the letters of its unit, and the T of a timestamp.
  return !is_numeric(kind) || letters <= kUnitLettersMax + 1;
}

TermSet TermMatcher::possible_in(const VariableList& list) const {
  TermSet possible = possible_in(list.kind());
  if (!is_numeric(list.kind())) return possible;
  // The letters of a number are in its format, so a search for words formats no numbers.
  const auto letters_of = [](std::string_view text) {
    std::uint32_t letters = 0;
    for (const char c : text)
      letters |= is_letter(c) ? 1U << static_cast<unsigned>(ascii_lower(c) - 'a') : 0;
    return letters;
  };
  std::uint32_t present = 0;
  for (const VariableList::Format& format : list.formats()) present |= letters_of(format.text);
  for (std::size_t i = 0; i < terms_.size(); ++i) {
    if ((letters_of(terms_[i].text) & ~present) != 0) possible &= ~(TermSet{1} << i);
  }
  return possible;
}

std::vector<TermSet> TermMatcher::terms_in(const VariableList& list, bool is_escaped) const {
  std::vector<TermSet> sets;
  const auto add = [&](std::size_t entry, TermSet found) {
    if (found == 0) return;
    sets.resize(list.entry_count());
    sets[entry] |= found;
  };
  const TermSet possible = possible_in(list);
  if (possible == 0 && !is_escaped) return sets;
  auto [text, starts] = joined_entries(list);
  if (list.kind() == VariableKind::kVerbatim || is_escaped) {
    for (std::size_t i = 0; i < list.entry_count(); ++i) {
      const auto entry = std::string_view(text).substr(starts[i], starts[i + 1] - starts[i] - 1);
      // In \u0026user_id, the variable has the beginning of a name.
      add(i,
          is_escaped ? terms_in_text('\\' + std::string(entry)) | names_ : terms_in_value(entry));
    }
    return sets;
  }
  std::ranges::transform(text, text.begin(), ascii_lower);
  const std::string_view lowercase = text;
  for (std::size_t i = 0; i < terms_.size() && query::may_continue(lowercase.size()); ++i) {
    if ((possible >> i & 1U) == 0) continue;
    std::size_t next = 0;
    for (std::size_t at = find(terms_[i], lowercase, 0); at != kNotFound;
         at = find(terms_[i], lowercase, starts[next])) {
      while (starts[next] <= at) ++next;
      add(next - 1, TermSet{1} << i);
    }
  }
  return sets;
}

}  // namespace lignum::columns
