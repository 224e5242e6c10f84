#pragma once

// Evaluates a query on the blocks of one column file, without rebuilding their records. Each result
// is kNone (no match), kAll (a match) or kUnknown; for kUnknown the caller has to rebuild the
// record and apply the query to it.

#include <cstddef>
#include <cstdint>
#include <map>
#include <span>
#include <vector>

#include "raft/base/error.h"
#include "storage/columns/block_reader.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/file_head.h"
#include "storage/columns/search/block_field.h"
#include "storage/columns/search/filter_keys.h"
#include "storage/columns/search/term_matcher.h"
#include "storage/query/condition.h"
#include "storage/query/query.h"

namespace lignum::columns {

// Not thread-safe.
class BlockFilter {
 public:
  // These bound the memory: each condition that needs terms keeps 8 bytes for each template.
  // Further conditions are kUnknown wherever they would need them.
  static constexpr std::size_t kTermMatchersMax = 64;
  static constexpr std::size_t kTemplateTermsMax = std::size_t{1} << 18;

  // The arguments must outlive the filter.
  BlockFilter(const ColumnReader& reader, const query::Query& query)
      : reader_(reader), query_(query), keys_(reader) {}

  [[nodiscard]] const KeyFilter& keys() const { return keys_; }

  // An estimate of the memory that the filter keeps between blocks.
  [[nodiscard]] std::size_t memory_bytes() const;

  // Returns the result for a searchable run as a whole, from the directory and the Bloom filter.
  [[nodiscard]] query::MatchExtent extent_of(const Run& run);
  // Returns the result for each row of the block with this number. Fails as BlockReader does.
  [[nodiscard]] Result<std::vector<query::MatchExtent>> extents_of(BlockReader& block,
                                                                   std::uint32_t number);

 private:
  using Extents = std::span<query::MatchExtent>;

  // A condition's terms in the dictionary, computed on first use.
  struct LeafTerms {
    explicit LeafTerms(const query::Node& leaf) : matcher(leaf) {}
    TermMatcher matcher;
    // By column and code. Empty if no template of the column has a term.
    std::map<std::uint16_t, std::vector<TermSet>> templates;
    // By column: the rows of the blocks that were searched without `templates`.
    std::map<std::uint16_t, std::size_t> examined;
    std::map<std::uint32_t, TermSet> shapes;
  };

  [[nodiscard]] query::MatchExtent extent_of(const query::Node& node, const Run& run);
  [[nodiscard]] Result<void> evaluate(const query::Node& node, Extents out);
  [[nodiscard]] Result<void> evaluate_children(const query::Node& node, Extents out);
  [[nodiscard]] Result<void> evaluate_levels(const query::Node& node, Extents out);
  [[nodiscard]] Result<void> evaluate_times(const query::Node& node, Extents out);
  [[nodiscard]] Result<void> evaluate_text(const query::Node& node, Extents out);
  [[nodiscard]] Result<void> evaluate_field(const query::Node& node, Extents out);
  [[nodiscard]] Result<void> evaluate_slots(const query::Node& node, BlockField& field,
                                            Extents out);

  // Returns null if there are too many.
  [[nodiscard]] LeafTerms* terms_of(const query::Node& leaf);
  // Returns the terms in the message and the fields of each row. kConditionHolds is set only for a
  // text that `leaf` applies to.
  [[nodiscard]] Result<std::vector<TermSet>> row_terms(const query::Node& leaf, LeafTerms& terms);
  // Returns the terms in each value of the chunk, or nothing if no value has one.
  [[nodiscard]] Result<std::vector<TermSet>> value_terms(std::size_t chunk, LeafTerms& terms);

  const ColumnReader& reader_;
  const query::Query& query_;
  KeyFilter keys_;
  std::map<const query::Node*, LeafTerms> terms_;
  // The total size of all LeafTerms::templates.
  std::size_t template_terms_ = 0;
  // During extents_of().
  BlockReader* block_ = nullptr;
  std::uint32_t block_number_ = 0;
};

}  // namespace lignum::columns
