#pragma once

// Evaluates one condition of a query on templates and variable lists instead of on records.
//
// A term is a word (words.h) or a run of non-ASCII characters that a match must contain. No term
// can lie partly in a template and partly in a variable. The terms of a record are therefore the
// union of those in its shape, its templates and its variables, and each of these is examined once,
// however many records share it. A name such as user_id is also a term, because no variable can be
// part of it. A record that lacks a term does not match. The order of the terms
// is not examined, so a record that has them all may or may not match.

#include <array>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "storage/columns/dictionary.h"
#include "storage/columns/value_splitter.h"
#include "storage/columns/variable_list.h"
#include "storage/query/condition.h"
#include "storage/query/phrase.h"
#include "storage/query/unicode.h"

namespace re2 {
class FilteredRE2;
}

namespace lignum::columns {

// A bit for each term that a text may contain, and the one below. Sets are combined with OR.
using TermSet = std::uint64_t;
// The condition holds within the fixed text, whatever the variables are.
inline constexpr TermSet kConditionHolds = TermSet{1} << 63U;

// Returns, for each list of the column, whether it has words that follow a backslash in a template.
// The result is empty if none has.
[[nodiscard]] std::vector<bool> escaped_lists(const Column& column);

// Not thread-safe.
class TermMatcher {
 public:
  // `leaf` is a kText or kField node that outlives the matcher.
  explicit TermMatcher(const query::Node& leaf);
  ~TermMatcher();
  TermMatcher(const TermMatcher&) = delete;
  TermMatcher& operator=(const TermMatcher&) = delete;

  // These return every term for a text in which a query may see other words than it has, such as
  // one with color codes or full-width digits.
  //
  // The splitter takes the u0026 of an escape for a variable, so the terms of a template are only
  // complete with those of its escaped_lists().
  [[nodiscard]] TermSet terms_in(const Template& fixed);
  // Covers the text that precedes a member of a JSON object.
  [[nodiscard]] TermSet terms_in(const Slot& member);
  // Returns a set for each entry of the list, or nothing if no entry has a term. If `is_escaped`,
  // the entries may follow a backslash, and can have any term.
  [[nodiscard]] std::vector<TermSet> terms_in(const VariableList& list, bool is_escaped) const;
  [[nodiscard]] TermSet all_terms() const { return (TermSet{1} << terms_.size()) - 1; }
  // Returns the terms that a variable of this kind can contain.
  [[nodiscard]] TermSet possible_in(VariableKind kind) const {
    return possible_[static_cast<std::size_t>(kind)];
  }

  // True for a line filter with a query::Condition::json_member(). Only the members for which
  // concerns() is true can then be part of a match.
  [[nodiscard]] bool names_member() const { return !member_.empty(); }
  [[nodiscard]] bool concerns(const Slot& member) const;

  // These return false if a record with only these terms ...
  // ... has no text in which the condition holds.
  [[nodiscard]] bool may_hold(TermSet terms);
  // ... has no field with the leaf's name in a message that is not JSON.
  [[nodiscard]] bool may_have_name(TermSet terms) const { return (name_ & ~terms) == 0; }
  // ... does not have query::Node::written in its text.
  [[nodiscard]] bool may_be_written(TermSet terms) const {
    return leaf_.written && (written_ & ~terms) == 0;
  }

 private:
  struct Term {
    // Lowercase if it is ASCII.
    std::string text;
    // The word that has it may begin earlier, or end later.
    bool open_start = false;
    bool open_end = false;
    // Set if it is not ASCII: the normalized form in which it occurs.
    std::optional<query::Case> form = std::nullopt;
    friend bool operator==(const Term&, const Term&) = default;
  };

  // These return the bits of the new terms. Terms beyond the 62nd are ignored.
  TermSet add_term(Term term);
  TermSet add_terms(const std::vector<query::Fragment>& fragments);
  TermSet add_names(const query::Fragment& fragment);
  void add_regex_terms(const re2::RE2& regex);
  [[nodiscard]] TermSet terms_in_text(std::string_view text) const;
  [[nodiscard]] TermSet terms_in_value(std::string_view text) const;
  [[nodiscard]] TermSet possible_in(const VariableList& list) const;
  [[nodiscard]] bool holds_in_fixed_text(const Template& fixed) const;
  [[nodiscard]] static bool may_be_in(VariableKind kind, const Term& term);
  // Returns the first position at or after `from` at which `lowercase` has the term, or npos.
  [[nodiscard]] static std::size_t find(const Term& term, std::string_view lowercase,
                                        std::size_t from);

  const query::Node& leaf_;
  std::vector<Term> terms_;
  // By kind of variable.
  std::array<TermSet, static_cast<std::size_t>(kVariableKindLast) + 1> possible_{};
  // The terms that are not ASCII, and the names.
  TermSet non_ascii_ = 0;
  TermSet names_ = 0;
  // The terms that the methods above require.
  TermSet condition_ = 0;
  TermSet name_ = 0;
  TermSet written_ = 0;
  // In lower case, and with the quote that ends it.
  std::string member_;
  // storage::format_markers() of the leaf's name.
  std::vector<std::string_view> markers_;
  // For a regular expression: a formula over its literal strings, and the terms of each string.
  std::unique_ptr<re2::FilteredRE2> regex_filter_;
  std::vector<TermSet> atoms_;
  std::map<TermSet, bool> regex_results_;
};

}  // namespace lignum::columns
