#include "storage/query/json_document.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "storage/query/json_normalization.h"
#include "storage/text/json_scanner.h"

namespace lignum::query {

namespace {

std::string_view value_as_seen(std::string_view written, std::string& buffer) {
  if (!written.starts_with('"')) return written;
  return unescaped(written.substr(1, written.size() - 2), buffer);
}

}  // namespace

JsonDocument::JsonDocument(std::string_view text) : text_(text) {
  constexpr std::size_t kUsualItems = 24;
  items_.reserve(std::min(kUsualItems, text.size() / 2));
  JsonScanner in(text, JsonScanner::Grammar::kFull);
  const bool is_valid = scan(in, {}, 0);
  in.skip_space();
  if (!is_valid || !in.rest().empty()) items_ = std::vector<Item>(1);
}

bool JsonDocument::scan(JsonScanner& in, std::string_view name, std::size_t depth) {
  if (name.contains('\\')) name = unescaped(name, names_.emplace_front());
  const char* const begin = in.position();
  const char first = in.peek();
  const std::size_t index = items_.size();
  items_.push_back({.name = name});
  const auto inner = [&](std::string_view member = {}) { return scan(in, member, depth + 1); };
  if (first != '{' && first != '[') {
    if (!in.value(0)) return false;
  } else if (depth == kJsonDepthMax) {
    if (!in.balanced()) return false;
  } else {
    // This function limits the depth, so the scanner's lower limit need not apply.
    if (!(first == '{' ? in.object(0, inner) : in.array(0, inner))) return false;
    (first == '{' ? items_[index].is_object : items_[index].is_array) = true;
  }
  items_[index].written = {begin, in.position()};
  items_[index].end = static_cast<std::uint32_t>(items_.size());
  return true;
}

bool JsonDocument::any_value(std::string_view path, Accept accept) const {
  return any_within(0, path, accept);
}

bool JsonDocument::any_within(std::size_t outer, std::string_view path, Accept accept) const {
  const bool in_object = items_[outer].is_object;
  if (in_object && path.empty()) return false;
  std::string buffer;
  for (std::size_t i = outer + 1; i < items_[outer].end; i = items_[i].end) {
    const Item& item = items_[i];
    const std::string_view rest = in_object ? path_below(path, item.name) : path;
    if (in_object && rest.data() == nullptr) continue;
    const bool is_value = rest.empty() && (in_object || !item.is_array);
    if (is_value && accept(value_as_seen(item.written, buffer))) return true;
    if (any_within(i, rest, accept)) return true;
  }
  return false;
}

void JsonDocument::each_value(std::string prefix, Values values, Visitor visit) const {
  each_within(0, prefix, values, visit);
}

void JsonDocument::each_within(std::size_t outer, std::string& prefix, Values values,
                               Visitor visit) const {
  const bool in_object = items_[outer].is_object;
  const std::size_t prefix_bytes = prefix.size();
  std::string buffer;
  for (std::size_t i = outer + 1; i < items_[outer].end; i = items_[i].end) {
    const Item& item = items_[i];
    if (in_object) prefix.append(item.name) += '.';
    const bool is_leaf = values == Values::kFields ? item.is_array || item.end == i + 1
                                                   : !item.is_array && !item.is_object;
    if (is_leaf || (values == Values::kAll && (in_object || item.is_object)))
      visit({prefix.data(), prefix.size() - 1}, value_as_seen(item.written, buffer));
    if (!is_leaf) each_within(i, prefix, values, visit);
    prefix.resize(prefix_bytes);
  }
}

}  // namespace lignum::query
