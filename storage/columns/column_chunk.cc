#include "storage/columns/column_chunk.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "storage/columns/block_header.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/dictionary_builder.h"
#include "storage/columns/integer_codec.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/value_splitter.h"
#include "storage/columns/variable_list.h"

namespace lignum::columns {

namespace {

struct SplitValues {
  std::vector<std::uint64_t> codes;
  // By index in Column::lists. Empty if no value has a variable.
  std::vector<std::vector<std::string_view>> lists;

  void add_variable(std::size_t list, std::string_view variable) {
    if (list >= lists.size()) lists.resize(list + 1);
    lists[list].push_back(variable);
  }
};

SplitValues split_values(std::uint16_t column, std::span<const std::string_view> values,
                         DictionaryBuilder& dictionary) {
  if (auto codes = dictionary.list_values(column, values)) {
    return {.codes = std::move(*codes), .lists = {}};
  }
  const std::vector<Template>& templates = dictionary.dictionary().columns[column].templates;
  SplitValues split;
  split.codes.reserve(values.size());
  ValueSplitter splitter;
  for (const std::string_view value : values) {
    const std::uint32_t code = splitter.split(value)
                                   ? dictionary.code_of(column, splitter.template_text())
                                   : kVerbatimCode;
    split.codes.push_back(code);
    const std::vector<Template::Variable>& variables = templates[code].variables;
    for (std::size_t i = 0; i < variables.size(); ++i) {
      split.add_variable(variables[i].list,
                         code == kVerbatimCode ? value : splitter.variables()[i]);
    }
  }
  return split;
}

}  // namespace

Result<WrittenChunk> write_chunk(std::uint16_t column, std::span<const std::string_view> values,
                                 DictionaryBuilder& dictionary, RegionWriter& region) {
  SplitValues split = split_values(column, values, dictionary);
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
  if (kinds != 0) split.codes.clear();
  return WrittenChunk{.location = {.column = column,
                                   .variable_kinds = kinds,
                                   .codes = codes_part,
                                   .variables = variables_part},
                      .listed_codes = std::move(split.codes)};
}

Result<std::span<const std::uint32_t>> ChunkReader::load_codes(std::size_t count) {
  if (codes_.size() == count) return codes_;
  if (!context_.budget.reserve(count * (sizeof(std::uint32_t) + sizeof(std::uint64_t)))) {
    return corrupt("size of a column chunk");
  }
  TRY_ASSIGN(bytes, context_.source.read(location_.codes));
  PartDecoder in(bytes);
  const std::vector<std::uint64_t> codes = decode_integers(in, count);
  in.require(std::ranges::max(codes) < column_.templates.size());
  TRY(in.finish("template codes"));
  codes_.assign(codes.begin(), codes.end());
  return codes_;
}

Result<void> ChunkReader::load_variables_part() {
  if (!lists_.empty()) return {};
  if (!context_.budget.reserve(location_.variables.bytes + column_.lists.size() * sizeof(List))) {
    return corrupt("size of a column chunk");
  }
  TRY_ASSIGN(bytes, context_.source.read(location_.variables));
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
    TRY_ASSIGN(decoded, VariableList::decode(column_.lists[list], each.encoded, context_.budget));
    each.decoded = std::move(decoded);
  }
  return &*each.decoded;
}

Result<void> ChunkReader::load_values(std::size_t count) {
  if (values_loaded_) return {};
  TRY(load_codes(count));
  TRY(load_variables_part());
  std::vector<std::uint32_t> uses(column_.templates.size());
  for (const std::uint32_t code : codes_) ++uses[code];
  for (List& list : lists_) list.needed = 0;
  std::uint64_t value_bytes = 0;
  for (std::size_t code = 0; code < uses.size(); ++code) {
    if (uses[code] == 0) continue;
    const Template& used = column_.templates[code];
    value_bytes += uses[code] * used.text.size();
    for (const Template::Variable& variable : used.variables) {
      lists_[variable.list].needed += uses[code];
    }
  }
  // This bounds the size of the records that can be rebuilt from the block.
  if (!context_.budget.reserve(value_bytes)) return corrupt("size of a column chunk");
  values_loaded_ = true;
  return {};
}

Result<void> ChunkReader::check_list(std::size_t list) {
  TRY_ASSIGN(variables, load_list(list));
  if (variables == nullptr || variables->size() != lists_[list].needed) {
    return corrupt("length of a variable list");
  }
  if (!context_.budget.reserve(variables->variable_bytes()))
    return corrupt("size of a column chunk");
  lists_[list].checked = variables;
  return {};
}

void ChunkReader::seek(std::size_t value) {
  for (; next_value_ > value; --next_value_) {
    for (const Template::Variable& variable :
         column_.templates[codes_[next_value_ - 1]].variables) {
      --lists_[variable.list].next;
    }
  }
  for (; next_value_ < value; ++next_value_) {
    for (const Template::Variable& variable : column_.templates[codes_[next_value_]].variables) {
      ++lists_[variable.list].next;
    }
  }
}

Result<void> ChunkReader::append_value(std::size_t value, std::string& out) {
  CHECK(values_loaded_);
  const Template& used = column_.templates[codes_[value]];
  std::size_t copied = 0;
  if (!used.variables.empty()) {
    for (const Template::Variable& variable : used.variables) {
      if (lists_[variable.list].checked == nullptr) TRY(check_list(variable.list));
    }
    seek(value);
    for (const Template::Variable& variable : used.variables) {
      List& list = lists_[variable.list];
      out.append(used.text.data() + copied, variable.position - copied);
      out += (*list.checked)[list.next++];
      copied = variable.position + 1U;
    }
    ++next_value_;
  }
  out.append(used.text.data() + copied, used.text.size() - copied);
  return {};
}

}  // namespace lignum::columns
