#pragma once

// Builds the dictionary (dictionary.h) of a column file while its blocks are written: splits
// records into shapes and values, and assigns codes to templates. The dictionary only grows, so a
// code stays valid for all later blocks.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/types.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/file_head.h"
#include "storage/columns/json_splitter.h"
#include "storage/columns/string_table.h"
#include "storage/columns/value_splitter.h"
#include "storage/format/record.h"

namespace lignum::columns {

// The writer's limits for the size of a dictionary. Sizes count as for kDictionaryBytesMax.
// `shapes_bytes_max` and `templates_bytes_max` must not add up to more than that.
struct DictionaryLimits {
  // As it is used up, records with a new shape first keep their fields whole, and then also their
  // message. Once all of it is used, batches with a new shape are stored plain.
  std::size_t shapes_bytes_max = std::size_t{8} << 20;
  // Beyond these, values with a new template are stored verbatim.
  std::size_t templates_bytes_max = std::size_t{8} << 20;
  std::size_t column_templates_bytes_max = std::size_t{1} << 20;
  // Further names share the last column. At least 1, and at most kColumnsMax.
  std::size_t columns_max = kColumnsMax;
  // The number of values that a column may list whole, as templates without variables.
  std::size_t listed_values_max = 2048;
};

// Not thread-safe.
class DictionaryBuilder {
 public:
  DictionaryBuilder(const DictionaryLimits& limits, FileVersion version);
  DictionaryBuilder(const DictionaryBuilder&) = delete;
  DictionaryBuilder& operator=(const DictionaryBuilder&) = delete;

  [[nodiscard]] const Dictionary& dictionary() const { return dictionary_; }
  [[nodiscard]] FileVersion version() const { return version_; }
  // What the dictionary counts toward its limits.
  [[nodiscard]] std::size_t memory_bytes() const { return shapes_bytes_ + templates_bytes_; }

  // Names the stream of the next records. A field may take only so many columns for each stream, so
  // the records of a stream must be consecutive.
  void set_stream(StreamId stream) {
    if (std::exchange(stream_, stream) != stream) member_columns_.clear();
  }

  // Returns the shape of the record, and appends a value to `values` for each slot that has a
  // column. The values point into the record. Returns nothing if the shape is new and there is no
  // room for it; `values` then has an unspecified number of additional elements.
  [[nodiscard]] std::optional<std::uint32_t> split(const RecordView& record,
                                                   std::vector<std::string_view>& values);

  // Lists `values`, which are all values of the column in one block, and returns their codes.
  // Returns nothing if they have to be split instead, because too many of them are distinct.
  [[nodiscard]] std::optional<std::vector<std::uint64_t>> list_values(std::uint16_t column,
                                                                      const DistinctTexts& values);

  // Returns the code of the template, which is added if it is new. Returns kVerbatimCode if there
  // is no room for it.
  [[nodiscard]] std::uint32_t code_of(std::uint16_t column, std::string_view template_text);

 private:
  struct ColumnState {
    StringTable templates;
    // By the kind of a variable and the text before it.
    StringTable lists;
    std::size_t templates_bytes = 0;
    std::size_t listed_values = 0;
  };

  // What is split into members, if it is a JSON object.
  enum class Splitting : std::uint8_t { kNothing, kMessage, kAll };

  // A slot of the current record, before it is split into members.
  struct SlotView {
    SlotKind kind = SlotKind::kField;
    std::string_view name = {};
    // The value of a level, or of a slot that is split: kSplitField, or kString for the message.
    std::string_view text = {};
  };

  // Sets slots_ and signature_, and appends the values.
  void scan(const RecordView& record, Splitting splitting, std::vector<std::string_view>& values);
  [[nodiscard]] std::size_t member_columns(std::string_view field) const;
  void scan_header(const HeaderView& header, Splitting splitting,
                   std::vector<std::string_view>& values);
  // Appends to slots_ and signature_. `detail` is what identifies the slot besides its name.
  void add_slot(const SlotView& slot, std::string_view detail = {});
  // Adds the shape of the last scan(). Returns nothing if it is too large, or not described.
  [[nodiscard]] std::optional<std::uint32_t> add_shape();
  // Computes the slots of that shape, and the text after the last one. Returns false if
  // add_members() fails. The fields for which it fails are added to whole_fields_.
  [[nodiscard]] bool describe_slots(std::vector<Slot>& slots, std::string& suffix);
  [[nodiscard]] std::size_t shapes_bytes_max() const;
  // Appends the members of a split slot, and returns the text after their last value. Returns
  // nothing if they cannot be described, or if a field would get too many columns.
  [[nodiscard]] std::optional<std::string> add_members(const SlotView& object,
                                                       std::vector<Slot>& slots);
  [[nodiscard]] std::uint16_t column_of(const Slot& slot);
  [[nodiscard]] std::uint16_t list_of(std::uint16_t column, std::string_view context);

  const DictionaryLimits limits_;
  const FileVersion version_;
  Dictionary dictionary_;
  ShapeAdder adder_{dictionary_};
  std::deque<ColumnState> states_;
  StringTable columns_;
  StreamId stream_;
  // By the name of a field: the columns that its members have added, or asked for in vain, in this
  // stream. Beyond the limit, the field stays whole.
  std::map<std::string, std::size_t, std::less<>> member_columns_;
  // By signature, a string that identifies a shape and is cheap to build.
  StringTable shapes_;
  std::size_t shapes_bytes_ = 0;
  std::size_t templates_bytes_ = 0;

  JsonSplitter json_;
  std::vector<SlotView> slots_;
  // Only signature_bytes_ of the buffer are used.
  std::string signature_;
  std::size_t signature_bytes_ = 0;
  // The number of members that the fields of the current record have.
  std::size_t nested_members_ = 0;
  // Its fields that could not be split.
  std::set<std::string_view> whole_fields_;
};

}  // namespace lignum::columns
