#pragma once

// Matches one record against many queries, in a time that hardly depends on their number.
//
// Most queries require a word or a level. One pass of an Aho-Corasick automaton ("Efficient string
// matching", 1975) finds the words of all queries in a record, and only the queries whose word or
// level it has are evaluated.

#include <array>
#include <cstddef>
#include <cstdint>
#include <span>
#include <string_view>
#include <vector>

#include "storage/format/decoded_record.h"
#include "storage/query/query.h"

namespace lignum::server::alerts {

// Used by one thread.
class QuerySet {
 public:
  explicit QuerySet(std::vector<query::Query> queries);

  // Returns the positions of the matching queries, in any order. Valid until the next call.
  [[nodiscard]] std::span<const std::uint32_t> matching(const ReadRecord& record);
  [[nodiscard]] std::span<const query::Query> queries() const { return queries_; }
  // The approximate memory of the automaton.
  [[nodiscard]] std::size_t bytes() const {
    return transitions_.capacity() * sizeof(std::uint32_t) + states_.capacity() * sizeof(State);
  }
  // The number of times that a query was evaluated.
  [[nodiscard]] std::uint64_t evaluations() const { return evaluations_; }

 private:
  struct State {
    // The queries whose word ends here.
    std::vector<std::uint32_t> queries;
    // The longest proper suffix that has queries; 0 if there is none.
    std::uint32_t next_match = 0;
  };

  void add_columns(std::string_view word);
  void add_word(std::string_view word, std::uint32_t query);
  void link_suffixes();
  // Adds to candidates_. Returns false if escapes or Unicode forms may hide a word in `text`.
  bool find_words(std::string_view text);
  void evaluate(std::span<const std::uint32_t> queries, const ReadRecord& record);

  const std::vector<query::Query> queries_;
  // The queries with words, and for each level bit those without.
  std::vector<std::uint32_t> indexed_;
  std::array<std::vector<std::uint32_t>, 32> unindexed_;
  // Maps a byte to its column in transitions_. Column 0 is for the bytes that no word has.
  std::array<std::uint8_t, 256> columns_{};
  std::size_t width_ = 1;
  std::vector<std::uint32_t> transitions_;
  std::vector<State> states_{1};

  std::uint64_t records_ = 0;
  std::uint64_t evaluations_ = 0;
  // For each query: the value of records_ when it last became a candidate.
  std::vector<std::uint64_t> seen_;
  std::vector<std::uint32_t> candidates_;
  std::vector<std::uint32_t> matches_;
};

}  // namespace lignum::server::alerts
