#pragma once

// The metadata commands and state for moving shards between groups.
//
// A move is first planned in the metadata (PlanMove). The data groups then carry it out and report
// the new section (NoteSection). When a sealed section has no records left, they report that, too
// (ForgetSection).

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "net/routing/routing_table.h"
#include "net/routing/shard_moves.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::schema {
class MetaCommand;
class StreamRecord;
}  // namespace lignum::schema

namespace lignum::server {

// Payloads of the metadata group's kCommand entries; see net/proto/commands.proto.
// encode_plan_move() plans that the shard's next section begins in the group `to`.
[[nodiscard]] Payload encode_plan_move(const net::StreamRoute& stream, ShardNumber shard,
                                       GroupId to, std::string_view reason);
[[nodiscard]] Payload encode_note_section(ShardKey shard, const net::Section& section);
[[nodiscard]] Payload encode_forget_section(ShardKey shard, std::uint32_t number);
// Turns automatic rebalancing on or off.
[[nodiscard]] Payload encode_balance(bool on);
// True for a NoteSection, ForgetSection or GrowStream, which data groups send.
[[nodiscard]] bool is_section_report(Bytes payload);

// Fails with a user-facing message if the shard cannot move to `to`, which must be one of the data
// groups `groups`.
[[nodiscard]] Result<void> check_move(const net::StreamRoute& stream, ShardNumber shard, GroupId to,
                                      std::span<const GroupId> groups);

// Encode and decode StreamRoute::moved, the sections and plans of the stream's shards, as part of
// the stream's record. Decoding fails with kCorrupt if the result is inconsistent with `stream`.
void encode_moved(const net::StreamRoute& stream, schema::StreamRecord& record);
[[nodiscard]] Result<void> decode_moved(const schema::StreamRecord& record,
                                        net::StreamRoute& stream);

// The part of the metadata state machine that tracks moves. It updates the plans and sections of
// streams, and stores the recent moves and whether the balancer is enabled.
//
// Owned by MetaState. The data groups are authoritative; this table only mirrors them. Every
// command names its section, so a late or duplicate one has no effect. Key-value pair: "m" ->
// BalanceRecord.
class MoveTable {
 public:
  static constexpr std::string_view kKey = "m";
  static constexpr std::size_t kMovesRetained = 100;

  // A completed move, kept to be shown to operators.
  struct Move {
    std::string stream;
    ShardNumber shard;
    GroupId from;
    GroupId to;
    WallTime time{};
    std::string reason;
  };

  // Applies one of the commands above. Returns the stream that changed, if any.
  [[nodiscard]] Result<std::optional<StreamId>> apply(const schema::MetaCommand& command,
                                                      WallTime now,
                                                      std::map<StreamId, net::StreamRoute>& streams,
                                                      std::span<const GroupId> groups);

  [[nodiscard]] bool balance_on() const { return !off_; }
  // The oldest first.
  [[nodiscard]] const std::deque<Move>& moves() const { return moves_; }

  // Returns the value to store under kKey. Empty while there is nothing to store.
  [[nodiscard]] std::optional<std::string> record() const;
  [[nodiscard]] Result<void> restore(std::string_view value);
  // True if the pair has changed since the last call.
  [[nodiscard]] bool take_changed();

 private:
  // False if nothing has changed.
  bool note(net::StreamRoute& stream, ShardNumber shard, net::Section section, WallTime now);

  bool off_ = false;
  std::deque<Move> moves_;
  bool changed_ = false;
};

}  // namespace lignum::server
