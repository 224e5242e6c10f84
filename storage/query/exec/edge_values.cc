#include "storage/query/exec/edge_values.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "storage/query/exec/key_table.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"

namespace lignum::query {

void EdgeValues::propose(std::span<const std::uint32_t> groups, const Vector& texts,
                         std::span<const RowOrder> orders) {
  for (std::size_t i = 0; i < groups.size(); ++i) {
    const std::optional<std::string_view> text = texts[i];
    if (!text || groups[i] == KeyTable::kNone) continue;
    const auto [best, is_new] = proposed_.try_emplace(groups[i]);
    if (is_new || beats(orders[i], best->second.order))
      best->second = {.order = orders[i], .text = *text};
  }
  std::erase_if(proposed_,
                [this](const auto& best) { return !replaces(best.first, best.second.order); });
  for (const auto& [group, best] : proposed_) {
    const std::size_t needed = kValueBytes + best.text.size();
    proposed_bytes_ += needed - std::min(needed, bytes(group));
  }
}

void EdgeValues::commit() {
  for (const auto& [group, best] : proposed_) store(group, best);
  abandon();
}

void EdgeValues::abandon() {
  proposed_.clear();
  proposed_bytes_ = 0;
}

bool EdgeValues::replaces(std::uint32_t group, const RowOrder& order) const {
  const auto known = values_.find(group);
  return known == values_.end() || beats(order, known->second.order);
}

void EdgeValues::store(std::uint32_t group, const Value<std::string_view>& value) {
  bytes_ = bytes_ - bytes(group) + kValueBytes + value.text.size();
  Value<std::string>& stored = values_[group];
  stored.order = value.order;
  // An assignment would keep the memory of a longer text, which bytes() no longer counts.
  std::string(value.text).swap(stored.text);
}

void EdgeValues::write_state(StateWriter& out) const {
  out.count(values_.size());
  for (const auto& [group, value] : values_) {
    out.count(group);
    out.integer(value.order.time);
    out.count(value.order.nanos);
    value.order.position.write(out);
    out.text(value.text);
  }
}

void EdgeValues::merge_state(StateReader& in, std::span<const std::uint32_t> groups) {
  for (std::size_t left = in.length(); left > 0; --left) {
    const std::uint64_t index = in.count();
    const RowOrder order{.time = in.integer(),
                         .nanos = static_cast<std::uint32_t>(in.count()),
                         .position = RowPosition::read(in)};
    const std::string_view text = in.text().value_or("");
    in.require(index < groups.size());
    if (index < groups.size() && groups[index] != KeyTable::kNone && replaces(groups[index], order))
      store(groups[index], {.order = order, .text = text});
  }
}

void EdgeValues::renumber(std::span<const std::uint32_t> groups) {
  bytes_ = 0;
  for (auto rest = std::exchange(values_, {}); !rest.empty();) {
    auto node = rest.extract(rest.begin());
    node.key() = groups[node.key()];
    if (node.key() == KeyTable::kNone) continue;
    bytes_ += kValueBytes + node.mapped().text.size();
    values_.insert(values_.end(), std::move(node));
  }
}

std::optional<std::string_view> EdgeValues::value(std::uint32_t group) const {
  const auto known = values_.find(group);
  if (known == values_.end()) return std::nullopt;
  return known->second.text;
}

std::size_t EdgeValues::bytes(std::uint32_t group) const {
  const std::optional<std::string_view> text = value(group);
  return text ? kValueBytes + text->size() : 0;
}

}  // namespace lignum::query
