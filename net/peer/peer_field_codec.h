#pragma once

// Converts the fields that several node-to-node messages share to and from protobuf. The codecs
// (peer_codec.cc, non_raft_codec.cc) use these pure functions: put() encodes a value, and the
// functions named *_of() decode one.

#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>

#include "net/proto/peer.pb.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/membership.h"
#include "storage/format/log_position.h"

namespace lignum::net {

void put(const ReplicaId& replica, peer::Replica& out);
void put(const LogId& id, peer::LogId& out);
void put(const storage::LogPosition& position, peer::LogPosition& out);
void put(const EntryHeader& header, peer::EntryHeader& out);
void put(const raft::Membership& membership, peer::Membership& out);

// True if a counter received from a peer, such as an index or a term, is far enough from its
// maximum that it can never wrap around.
[[nodiscard]] constexpr bool bounded(std::uint64_t number) { return number <= UINT64_MAX / 2; }

// True if a time in microseconds is small enough that adding two such times cannot overflow.
[[nodiscard]] constexpr bool is_time_in_range(std::int64_t us) {
  constexpr std::int64_t kFarthest = std::int64_t{1} << 60U;
  return us >= -kFarthest && us <= kFarthest;
}

// Returns the error for a malformed message: kProtocol with this text.
[[nodiscard]] std::unexpected<Error> broken(const char* what);

// Splits the payload of a message into the payloads of its entries.
class PayloadSplitter {
 public:
  explicit PayloadSplitter(const Payload& payload) : payload_(payload) {}
  // Returns the next `bytes` bytes, or nothing if fewer remain.
  std::optional<Payload> cut(std::size_t bytes) {
    if (bytes > payload_.size() - at_) return std::nullopt;
    at_ += bytes;
    return bytes == 0 ? Payload() : payload_.slice(at_ - bytes, bytes);
  }
  [[nodiscard]] bool exhausted() const { return at_ == payload_.size(); }

 private:
  const Payload& payload_;
  std::size_t at_ = 0;
};

[[nodiscard]] ReplicaId replica_of(const peer::Replica& in);
[[nodiscard]] LogId log_id_of(const peer::LogId& in);
[[nodiscard]] storage::LogPosition log_position_of(const peer::LogPosition& in);
// kProtocol if the membership is not valid.
[[nodiscard]] Result<raft::Membership> membership_of(const peer::Membership& in);

// The fields of an entry header that are not sent, because they follow from the entry's position in
// the message.
struct EntryContext {
  // The ID that distinguishes the entry's Raft group from an earlier group with the same number.
  GroupIncarnation group;
  // The term and index of the preceding entry.
  LogId before;
};
// Decodes an entry and checks its kind, term, length and checksum. kProtocol or kCorrupt.
[[nodiscard]] Result<Entry> entry_of(const peer::EntryHeader& in, const EntryContext& position,
                                     PayloadSplitter& payload);

}  // namespace lignum::net
