#pragma once

// Column chunks: the values of one column in one block, as template codes and variable lists
// (dictionary.h). A search often needs only the codes, so the two are separate parts.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "storage/columns/block_header.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/dictionary_builder.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/variable_list.h"

namespace lignum::columns {

struct WrittenChunk {
  ChunkLocation location;
  // The template code of each value, if no value has a variable; otherwise empty.
  std::vector<std::uint64_t> listed_codes;
};

// Splits the values, adds their templates to `dictionary`, and appends the chunk to `region`. Fails
// as RegionWriter::append().
[[nodiscard]] Result<WrittenChunk> write_chunk(std::uint16_t column,
                                               std::span<const std::string_view> values,
                                               DictionaryBuilder& dictionary, RegionWriter& region);

// Reads a chunk, and loads each of its parts on first use. Values are numbered from 0 in the order
// of their rows and slots. Methods fail as PartSource::read(), and with kCorrupt if a part is
// invalid or exceeds the budget. Results are valid as long as the reader. Not thread-safe.
class ChunkReader {
 public:
  // What the chunks of a block share. It must outlive them.
  struct Context {
    const PartSource& source;
    const Dictionary& dictionary;
    DecodeBudget budget;
  };
  // The dictionary must have the column.
  ChunkReader(Context& context, const ChunkLocation& location)
      : context_(context),
        location_(location),
        column_(context.dictionary.columns[location.column]) {}

  [[nodiscard]] const ChunkLocation& location() const { return location_; }
  [[nodiscard]] const Column& column() const { return column_; }

  // Returns the template code of each value. `count` is the number of values, which follows from
  // the shapes of the block's rows; it must be the same in every call.
  [[nodiscard]] Result<std::span<const std::uint32_t>> load_codes(std::size_t count);
  // Returns a variable list by its index in Column::lists, or null if the chunk does not use it.
  [[nodiscard]] Result<const VariableList*> load_list(std::size_t list);
  // Loads the codes, and prepares for append_value().
  [[nodiscard]] Result<void> load_values(std::size_t count);

  // Rebuilds a value and appends it to `out`. Requires load_values(). Decodes only the lists that
  // the value uses. The cost grows with the distance from the value of the previous call.
  [[nodiscard]] Result<void> append_value(std::size_t value, std::string& out);

 private:
  struct List {
    Bytes encoded;
    std::optional<VariableList> decoded;
    // The number of its variables in the values before next_value_.
    std::size_t next = 0;
    // The number of variables that the codes refer to.
    std::size_t needed = 0;
    // Points to `decoded` once that is known to have these variables.
    const VariableList* checked = nullptr;
  };

  [[nodiscard]] Result<void> load_variables_part();
  [[nodiscard]] Result<void> check_list(std::size_t list);
  void seek(std::size_t value);

  Context& context_;
  const ChunkLocation location_;
  const Column& column_;
  std::vector<std::uint32_t> codes_;
  std::vector<std::byte> variables_part_;
  // Empty until variables_part_ is loaded.
  std::vector<List> lists_;
  bool values_loaded_ = false;
  std::size_t next_value_ = 0;
};

}  // namespace lignum::columns
