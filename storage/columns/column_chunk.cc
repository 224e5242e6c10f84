#include "storage/columns/column_chunk.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "storage/columns/block_header.h"
#include "storage/columns/block_keys.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/dictionary_builder.h"
#include "storage/columns/integer_codec.h"
#include "storage/columns/mapped_codes.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/string_table.h"
#include "storage/columns/value_splitter.h"
#include "storage/columns/variable_list.h"
#include "storage/text/short_bytes.h"

namespace lignum::columns {

namespace {

struct SplitValues {
  std::vector<std::uint64_t> codes;
  // By index in Column::lists. Empty if no value has a variable.
  std::vector<std::vector<std::string_view>> lists;

  // Returns its position in the list.
  std::uint32_t add_variable(std::size_t list, std::string_view variable) {
    if (list >= lists.size()) lists.resize(list + 1);
    lists[list].push_back(variable);
    return static_cast<std::uint32_t>(lists[list].size() - 1);
  }
};

// A value is split at its first occurrence. Later ones copy its variables within their lists.
SplitValues split_distinct(std::uint16_t column, const DistinctTexts& values,
                           DictionaryBuilder& dictionary, BlockKeys& keys) {
  struct Seen {
    std::uint32_t code = 0;
    std::uint32_t first_position = 0;
  };
  const std::vector<Template>& templates = dictionary.dictionary().columns[column].templates;
  SplitValues split;
  split.codes.reserve(values.numbers.size());
  std::vector<Seen> seen;
  seen.reserve(values.texts.size());
  std::vector<std::uint32_t> positions;
  ValueSplitter splitter;
  std::uint32_t code = kVerbatimCode;
  for (const std::uint64_t number : values.numbers) {
    if (number < seen.size()) {
      std::size_t next = seen[number].first_position;
      split.codes.push_back(seen[number].code);
      for (const Template::Variable& variable : templates[seen[number].code].variables) {
        split.add_variable(variable.list, split.lists[variable.list][positions[next++]]);
      }
      continue;
    }
    const std::string_view value = values.texts[number];
    if (!splitter.split(value)) {
      code = kVerbatimCode;
    } else if (!equal_short(splitter.template_text(), templates[code].text)) {
      code = dictionary.code_of(column, splitter.template_text());
    }
    keys.add(value, code, splitter);
    seen.push_back({.code = code, .first_position = static_cast<std::uint32_t>(positions.size())});
    split.codes.push_back(code);
    const std::vector<Template::Variable>& variables = templates[code].variables;
    for (std::size_t i = 0; i < variables.size(); ++i) {
      positions.push_back(split.add_variable(
          variables[i].list, code == kVerbatimCode ? value : splitter.variables()[i]));
    }
  }
  return split;
}

SplitValues split_values(std::uint16_t column, std::span<const std::string_view> values,
                         DictionaryBuilder& dictionary, BlockKeys& keys) {
  const DistinctTexts distinct = distinct_texts(values, values.size());
  SplitValues split;
  keys.begin_column(column);
  if (auto codes = dictionary.list_values(column, distinct)) {
    split.codes = std::move(*codes);
    for (const std::string_view value : distinct.texts) keys.add(value);
  } else {
    split = split_distinct(column, distinct, dictionary, keys);
  }
  keys.end_column(distinct.numbers);
  return split;
}

}  // namespace

Result<WrittenChunk> write_chunk(std::uint16_t column, std::span<const std::string_view> values,
                                 DictionaryBuilder& dictionary, BlockKeys& keys,
                                 RegionWriter& region) {
  SplitValues split = split_values(column, values, dictionary, keys);
  if (split.lists.empty())
    return WrittenChunk{.location = {.column = column, .codes = {}, .variables = {}},
                        .listed_codes = std::move(split.codes)};
  PartEncoder codes;
  encode_integers(split.codes, codes);
  PartEncoder variables;
  std::uint8_t kinds = 0;
  for (std::size_t list = 0; list < split.lists.size(); ++list) {
    if (split.lists[list].empty()) continue;
    const VariableKind kind = dictionary.dictionary().columns[column].lists[list];
    kinds |= kind_bit(kind);
    variables.number(list);
    const std::size_t begin = variables.begin_nested();
    encode_variable_list(kind, split.lists[list], variables);
    variables.end_nested(begin);
  }
  TRY_ASSIGN(codes_part, region.append(codes));
  TRY_ASSIGN(variables_part, region.append(variables));
  return WrittenChunk{.location = {.column = column,
                                   .variable_kinds = kinds,
                                   .codes = codes_part,
                                   .variables = variables_part},
                      .listed_codes = {}};
}

Result<void> ChunkReader::read_codes() {
  // This includes first_variables_ and the part itself.
  TRY(context_.budget.reserve(3 * size_ * sizeof(std::uint32_t)));
  TRY_ASSIGN(bytes, context_.read(location_.codes));
  PartDecoder in(bytes);
  const std::optional<CodeMap> map = decode_code_map(in, size_, column_.templates.size());
  TRY_ASSIGN(codes, map ? mapped_codes(*map) : decode_codes(in, size_, column_.templates.size()));
  TRY(in.finish("template codes"));
  codes_ = std::move(codes);
  return {};
}

Result<std::vector<std::uint32_t>> ChunkReader::mapped_codes(const CodeMap& map) {
  const auto source = std::ranges::find(context_.chunks, map.source, &ChunkLocation::column);
  if (source == context_.chunks.end()) return corrupt("source of template codes");
  // The source's own reader cannot be used, because only the shapes may determine its size.
  if (context_.mapped_from != &*source || context_.source_codes.size() != size_) {
    TRY(context_.budget.reserve(source->codes.bytes + size_ * sizeof(std::uint32_t)));
    TRY_ASSIGN(bytes, context_.read(source->codes));
    PartDecoder in(bytes);
    auto decoded =
        decode_codes(in, size_, context_.dictionary.columns[map.source].templates.size());
    TRY(in.finish("source of template codes"));
    context_.source_codes = std::move(decoded);
    context_.mapped_from = &*source;
  }
  std::vector<std::uint32_t> codes = context_.source_codes;
  for (std::uint32_t& code : codes) {
    if (code - map.first >= map.table.size()) return corrupt("table of template codes");
    code = map.table[code - map.first];
  }
  return codes;
}

Result<void> ChunkReader::load_variables_part() {
  if (!lists_.empty()) return {};
  TRY(context_.budget.reserve(location_.variables.bytes + column_.lists.size() * sizeof(List)));
  TRY_ASSIGN(bytes, context_.read(location_.variables));
  variables_part_ = std::move(bytes);
  std::vector<List> lists(column_.lists.size());
  PartDecoder in(variables_part_);
  while (!in.at_end()) {
    const auto list = in.bounded<std::size_t>(lists.size() - 1);
    lists[list].encoded = in.nested();
  }
  TRY(in.finish("column chunk"));
  lists_ = std::move(lists);
  return {};
}

Result<const VariableList*> ChunkReader::load_list(std::size_t list) {
  TRY(load_variables_part());
  List& each = lists_[list];
  if (each.encoded.empty()) return nullptr;
  if (!each.decoded) {
    TRY(context_.budget.reserve(sizeof(VariableList)));
    TRY_ASSIGN(decoded, VariableList::decode(column_.lists[list], each.encoded, context_.budget));
    each.decoded = std::make_unique<const VariableList>(std::move(decoded));
  }
  return each.decoded.get();
}

Result<void> ChunkReader::load_values() {
  if (values_loaded_) return {};
  TRY(load_codes());
  TRY(load_variables_part());
  const std::span<const Template> templates = column_.templates;
  // Most fields with variables are one number or ID in every row, and need no index.
  if (size_ != 0 && templates[codes_[0]].variables.size() == 1 &&
      std::equal(codes_.begin() + 1, codes_.end(), codes_.begin())) {
    const Template& only = templates[codes_[0]];
    TRY(context_.budget.reserve(size_ * only.text.size()));
    lists_[only.variables[0].list].needed = static_cast<std::uint32_t>(size_);
    values_loaded_ = true;
    return {};
  }
  std::uint64_t text_bytes = 0;
  std::uint64_t variables = 0;
  for (const std::uint32_t code : codes_) {
    text_bytes += templates[code].text.size();
    variables += templates[code].variables.size();
  }
  // Counting the text bounds the size of the records that can be rebuilt from the block.
  TRY(context_.budget.reserve(text_bytes + variables * sizeof(std::uint32_t)));
  values_loaded_ = true;
  if (variables == 0) return {};
  variables_.resize(variables);
  first_variables_.resize(size_);
  std::uint32_t next = 0;
  for (std::size_t value = 0; value < size_; ++value) {
    first_variables_[value] = next;
    for (const Template::Variable& variable : templates[codes_[value]].variables) {
      variables_[next++] = lists_[variable.list].needed++;
    }
  }
  return {};
}

Result<void> ChunkReader::prepare_list(std::size_t list) {
  CHECK(values_loaded_);
  TRY_ASSIGN(variables, load_list(list));
  if (variables == nullptr || variables->size() != lists_[list].needed) {
    return corrupt("length of a variable list");
  }
  lists_[list].is_prepared = true;
  return {};
}

std::size_t ChunkReader::bytes_max(std::size_t value, const TemplatePiece& piece) const {
  std::size_t bytes = piece.text.size();
  for (std::size_t i = 0; i < piece.variables.size(); ++i) {
    const auto [list, entry] = variable(value, piece, i);
    bytes += list.bytes_max(entry);
  }
  return bytes;
}

char* ChunkReader::write(std::size_t value, const TemplatePiece& piece, char* out) const {
  auto copied = piece.text.begin();
  for (std::size_t i = 0; i < piece.variables.size(); ++i) {
    const auto placeholder = piece.text.begin() + (piece.variables[i].position - piece.begin);
    const auto [list, entry] = variable(value, piece, i);
    out = list.write(entry, copy_short({copied, placeholder}, out));
    copied = placeholder + 1;
  }
  return copy_short({copied, piece.text.end()}, out);
}

}  // namespace lignum::columns
