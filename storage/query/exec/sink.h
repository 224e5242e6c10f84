#pragma once

// The receiver of the rows that a scan has selected. Counts, pipelines and LogQL compile to one.

#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "storage/query/count_types.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/vector.h"

namespace lignum::query {

// What a sink reads if it only counts records. A scan may then replace records that agree in all of
// it by one row with a weight, which it takes from a batch's header or from precomputed counts.
// Such a block supports weights(), streams(), times(), and what is named here.
struct CountedRows {
  // The sink calls levels().
  bool level = false;
  // The sink calls text() for this name. A row without a value has the names of its fields.
  std::optional<std::string> field = std::nullopt;
  // If not empty, records that have a field with this name cannot be replaced.
  std::string_view unless_field = {};
};

// Used by one thread at a time.
class Sink {
 public:
  virtual ~Sink() = default;

  // Adds all of the rows, or fails and adds none, so that the caller may pass them again in another
  // form. Fails like the methods of the block, and with kTooLarge if bytes() could exceed
  // `bytes_max`. The growth of the state is first reserved in the block's arena.
  [[nodiscard]] virtual Result<void> add(RowBlock& block, Selection rows,
                                         std::size_t bytes_max) = 0;

  // Returns nothing unless the sink accepts counted rows for records whose event times are in this
  // inclusive range, which requires that it treats all these times alike.
  [[nodiscard]] virtual std::optional<CountedRows> counted_rows(TimeMs /*earliest*/,
                                                                TimeMs /*latest*/) const {
    return std::nullopt;
  }

  // The memory of the state. Its encoding is no larger.
  [[nodiscard]] virtual std::size_t bytes() const = 0;
  // Returns the exact state for a reply, which is empty if no row was added. It may cover any
  // number of streams, and names them itself where that matters.
  [[nodiscard]] virtual Counts state() const = 0;
};

// Creates empty sinks for one compiled query. They may refer to the function, and must not outlive
// it.
using SinkFactory = CopyableFunction<std::unique_ptr<Sink>()>;

}  // namespace lignum::query
