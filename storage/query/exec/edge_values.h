#pragma once

// The value of the earliest or of the latest row of each group, for first() and last().

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <tuple>

#include "raft/base/types.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"

namespace lignum::query {

enum class Edge : std::uint8_t { kFirst, kLast };

// Orders rows by event time. Ties are in the order of a tail, so that the result does not depend on
// how the rows were divided among nodes.
struct RowOrder {
  TimeMs time = 0;
  std::uint32_t nanos = 0;
  RowPosition position;

  [[nodiscard]] auto tied() const {
    return std::tie(time, nanos, position.append_time, position.stream_id, position.shard,
                    position.offset);
  }
};

// A part of an Aggregator, whose numbers of groups it uses. KeyTable::kNone stands for no group.
class EdgeValues {
 public:
  explicit EdgeValues(Edge edge) : edge_(edge) {}

  // Finds the rows that would replace the value of their group. Until commit() or abandon(),
  // bytes() includes their growth, and the texts must stay valid.
  void propose(std::span<const std::uint32_t> groups, const Vector& texts,
               std::span<const RowOrder> orders);
  void commit();
  void abandon();

  void write_state(StateWriter& out) const;
  // `groups` has the group here for each group of the state.
  void merge_state(StateReader& in, std::span<const std::uint32_t> groups);
  // Moves the value of each group to the group at its index, or drops it.
  void renumber(std::span<const std::uint32_t> groups);

  // The result is valid until the next change.
  [[nodiscard]] std::optional<std::string_view> value(std::uint32_t group) const;
  [[nodiscard]] std::size_t bytes() const { return bytes_ + proposed_bytes_; }
  [[nodiscard]] std::size_t bytes(std::uint32_t group) const;

 private:
  // The memory of a value besides its text, with the node of the map.
  static constexpr std::size_t kValueBytes = 144;

  template <class Text>
  struct Value {
    RowOrder order;
    Text text;
  };

  [[nodiscard]] bool beats(const RowOrder& left, const RowOrder& right) const {
    return edge_ == Edge::kFirst ? left.tied() < right.tied() : right.tied() < left.tied();
  }
  [[nodiscard]] bool replaces(std::uint32_t group, const RowOrder& order) const;
  void store(std::uint32_t group, const Value<std::string_view>& value);

  Edge edge_;
  std::map<std::uint32_t, Value<std::string>> values_;
  std::size_t bytes_ = 0;
  std::map<std::uint32_t, Value<std::string_view>> proposed_;
  std::size_t proposed_bytes_ = 0;
};

}  // namespace lignum::query
