#pragma once

// Column chunks: the values of one column in one block, as template codes and variable lists
// (dictionary.h). A search often needs only the codes, so the two are separate parts.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "storage/columns/block_header.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/dictionary_builder.h"
#include "storage/columns/mapped_codes.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/variable_list.h"

namespace lignum::columns {

class BlockKeys;

struct WrittenChunk {
  ChunkLocation location;
  // The template code of each value, if no value has a variable; otherwise empty. These codes are
  // not written yet, because they may follow from those of another chunk (mapped_codes.h).
  std::vector<std::uint64_t> listed_codes;
};

// Splits the values, adds their templates to `dictionary` and their keys to `keys`, and appends the
// chunk to `region`. Fails as RegionWriter::append().
[[nodiscard]] Result<WrittenChunk> write_chunk(std::uint16_t column,
                                               std::span<const std::string_view> values,
                                               DictionaryBuilder& dictionary, BlockKeys& keys,
                                               RegionWriter& region);

// A template, or a piece of it that begins at the position `begin`.
struct TemplatePiece {
  std::string_view text;
  std::span<const Template::Variable> variables;
  std::uint32_t begin = 0;
  // The number of the template's variables that precede the piece.
  std::uint32_t skipped = 0;

  [[nodiscard]] static TemplatePiece of(const Template& whole) {
    return {.text = whole.text, .variables = whole.variables};
  }
};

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
    std::uint64_t decompressed_bytes = 0;
    PartSource::Window window = {};
    // As in the block's header.
    std::span<const ChunkLocation> chunks = {};
    // The codes of the last chunk from which another one was mapped.
    const ChunkLocation* mapped_from = nullptr;
    std::vector<std::uint32_t> source_codes = {};

    [[nodiscard]] Result<std::vector<std::byte>> read(const PartLocation& part) {
      decompressed_bytes += part.bytes;
      return source.read(part, window);
    }
  };
  // The dictionary must have the column.
  ChunkReader(Context& context, const ChunkLocation& location)
      : context_(context),
        location_(location),
        column_(context.dictionary.columns[location.column]) {}

  [[nodiscard]] const ChunkLocation& location() const { return location_; }
  [[nodiscard]] const Column& column() const { return column_; }

  // The number of values follows from the shapes of the block's rows, and must be set before the
  // methods below are called, except load_list(). BlockReader does that only when it rebuilds a
  // row.
  void set_size(std::size_t values) { size_ = values; }
  [[nodiscard]] std::size_t size() const { return size_; }

  // Returns the template code of each value.
  [[nodiscard]] Result<std::span<const std::uint32_t>> load_codes() {
    if (codes_.size() != size_) TRY(read_codes());
    return codes_;
  }
  // Returns a variable list by its index in Column::lists, or null if the chunk does not use it.
  [[nodiscard]] Result<const VariableList*> load_list(std::size_t list);
  // Loads the codes, and locates the variables of each value.
  [[nodiscard]] Result<void> load_values();
  // Makes a list available to variable(). Requires load_values().
  [[nodiscard]] Result<void> prepare_list(std::size_t list);
  // Calls these two for a piece of a template that the chunk uses.
  [[nodiscard]] Result<void> prepare(const TemplatePiece& piece) {
    if (!values_loaded_) TRY(load_values());
    for (const Template::Variable& variable : piece.variables) {
      if (!lists_[variable.list].is_prepared) TRY(prepare_list(variable.list));
    }
    return {};
  }

  // Returns the text of a value without variables. Returns null for other values, before
  // load_codes(), and for a long text before load_values() has charged it to the budget. A short
  // one is covered by the charge for its code, as the text of a number is.
  [[nodiscard]] const std::string* listed_text(std::size_t value) const {
    constexpr std::size_t kShortBytes = 64;
    if (codes_.empty()) return nullptr;
    const Template& whole = column_.templates[codes_[value]];
    const bool is_charged = values_loaded_ || whole.text.size() <= kShortBytes;
    return whole.variables.empty() && is_charged ? &whole.text : nullptr;
  }

  // These take a prepared piece of the value's template. Values can be read in any order.
  struct Variable {
    const VariableList& list;
    std::uint32_t entry = 0;
  };
  [[nodiscard]] Variable variable(std::size_t value, const TemplatePiece& piece,
                                  std::size_t number) const {
    const VariableList& list = *lists_[piece.variables[number].list].decoded;
    const std::uint32_t position =
        variables_.empty() ? static_cast<std::uint32_t>(value)
                           : variables_[first_variables_[value] + piece.skipped + number];
    return {.list = list, .entry = list.entry_of(position)};
  }
  // The space that write() requires.
  [[nodiscard]] std::size_t bytes_max(std::size_t value, const TemplatePiece& piece) const;
  // Writes the piece with the value's variables, and returns its end.
  char* write(std::size_t value, const TemplatePiece& piece, char* out) const;

 private:
  struct List {
    Bytes encoded;
    std::unique_ptr<const VariableList> decoded;
    // The number of variables that the codes refer to.
    std::uint32_t needed = 0;
    // True once `decoded` is known to have these variables.
    bool is_prepared = false;
  };

  [[nodiscard]] Result<void> read_codes();
  [[nodiscard]] Result<std::vector<std::uint32_t>> mapped_codes(const CodeMap& map);
  [[nodiscard]] Result<void> load_variables_part();

  Context& context_;
  const ChunkLocation location_;
  const Column& column_;
  std::size_t size_ = 0;
  std::vector<std::uint32_t> codes_;
  std::vector<std::byte> variables_part_;
  // Empty until variables_part_ is loaded.
  std::vector<List> lists_;
  bool values_loaded_ = false;
  // The position of each variable in its list, value after value, and where each value begins.
  // Both are empty if the number of a value is also the position of its variable.
  std::vector<std::uint32_t> variables_;
  std::vector<std::uint32_t> first_variables_;
};

}  // namespace lignum::columns
