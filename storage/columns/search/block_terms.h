#pragma once

// Finds the terms of one condition (term_matcher.h) in the chunks and rows of a block, without
// rebuilding any value. The filter (block_filter.h) decides what they mean.

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "storage/columns/block_reader.h"
#include "storage/columns/column_chunk.h"
#include "storage/columns/search/block_values.h"
#include "storage/columns/search/term_matcher.h"
#include "storage/query/condition.h"
#include "storage/query/exec/vector.h"

namespace lignum::columns {

// A condition's terms in the dictionary of one file, each computed on first use.
struct FileTerms {
  struct OfColumn {
    // By code.
    std::vector<std::optional<TermSet>> templates;
    // Their union, once all are known.
    std::optional<TermSet> all;
    // The rows of the blocks that were searched before that.
    std::size_t examined = 0;
    // escaped_lists(), once a chunk with words has needed it.
    std::optional<std::vector<bool>> escaped;
  };
  // A field or a message that was split.
  struct OfObject {
    // The terms in the texts of its slots.
    TermSet skeleton = 0;
    // The same by index in Dictionary::shapes, each computed on first use.
    std::vector<std::optional<TermSet>> shapes;
    // Those of its members that concern the condition.
    std::set<std::uint16_t> columns;
  };

  explicit FileTerms(const query::Node& leaf) : matcher(leaf) {}
  TermMatcher matcher;
  std::map<std::uint16_t, OfColumn> columns;
  // These three are set together: the terms in the text of each slot, the objects by
  // Slot::object(), and the columns in which a slot has a text_reading().
  std::vector<TermSet> slots;
  std::map<std::string_view, OfObject> objects;
  std::set<std::uint16_t> text_columns;
  // An estimate of the memory of this object.
  std::size_t bytes = 0;
};

// Serves the block that is open when it is constructed. Methods fail as those of BlockValues. Not
// thread-safe.
class BlockTerms {
 public:
  // Examining the variables of a whole chunk does not pay for less than this share of its values.
  static constexpr std::size_t kFewDivisor = 16;

  // The arguments must outlive this object. `rows` is the number of rows that are searched.
  BlockTerms(FileTerms& file, BlockValues& values, std::size_t rows);

  // Returns the FileTerms, with their slots, objects and text columns.
  [[nodiscard]] const FileTerms& indexed();

  // These return the terms that may be in the values of a chunk, in only their variables, and in a
  // split field or message, given its Slot::object().
  [[nodiscard]] TermSet possible_in(const ChunkReader& chunk);
  [[nodiscard]] TermSet possible_in_variables(const ChunkReader& chunk);
  [[nodiscard]] TermSet possible_in(std::string_view object);
  // Lowers possible_in() to the terms that the variables really have, if that is worthwhile. Most
  // chunks that could have a number or an ID do not, and finding that out needs neither their codes
  // nor the shapes.
  [[nodiscard]] Result<void> narrow(ChunkReader& chunk);
  // Returns the columns of those members of the object that may have a term in this block, or that
  // the condition names.
  [[nodiscard]] std::vector<std::uint16_t> needed_columns(std::string_view object);

  // Returns the terms of each cell. If `may_match` is false for all that a cell of a split text
  // could have, the result may lack some of them.
  [[nodiscard]] Result<std::vector<TermSet>> terms_of(const CellGroup& group,
                                                      FunctionRef<bool(TermSet)> may_match);

 private:
  [[nodiscard]] std::size_t number_of(const ChunkReader& chunk) const {
    return static_cast<std::size_t>(&chunk - block_.chunks().data());
  }
  [[nodiscard]] FileTerms::OfColumn& column_of(const ChunkReader& chunk);
  [[nodiscard]] TermSet template_terms(const ChunkReader& chunk, FileTerms::OfColumn& column,
                                       std::size_t code);
  // Returns escaped_lists(), or null if the chunk has no such list.
  [[nodiscard]] const std::vector<bool>* escaped_in(const ChunkReader& chunk);
  // Sets by_list_, unless it is that of the chunk already.
  [[nodiscard]] Result<void> find_variable_terms(ChunkReader& chunk);
  [[nodiscard]] Result<std::vector<TermSet>> value_terms(const CellGroup& group);

  [[nodiscard]] const FileTerms::OfObject& object_of(std::string_view name);
  // Returns the terms in the names of an object.
  [[nodiscard]] Result<std::vector<TermSet>> skeleton_terms(std::string_view object,
                                                            query::Selection rows);
  // Adds the terms of the object's members in one chunk to `by_row`.
  [[nodiscard]] Result<void> add_member_terms(std::string_view object, const ChunkReader& chunk,
                                              query::Selection rows, std::vector<TermSet>& by_row);

  FileTerms& file_;
  TermMatcher& matcher_;
  BlockValues& values_;
  BlockReader& block_;
  const bool has_few_rows_;
  // The results of possible_in(), by chunk.
  std::vector<std::optional<TermSet>> possible_;
  // The terms in each entry of each list of one chunk. A list without terms has no elements, and if
  // all are like that, neither has by_list_.
  const ChunkReader* examined_chunk_ = nullptr;
  std::vector<std::vector<TermSet>> by_list_;
};

}  // namespace lignum::columns
