#pragma once

// Encodes and decodes the messages that nodes send to each other: Raft RPCs, snapshot transfers and
// log repair (net/proto/peer.proto, docs/internals/wire_protocol.md). On the wire, a message is a
// fixed-size prefix, a protobuf header and the raw payloads. The functions are pure and
// thread-safe.
//
// Encoding does not copy the payloads of entries. Decoding does not either: MessageReader copies a
// payload only if it is a small part of a large buffer. Received messages are fully checked:
// bounds, kinds, order of terms, lengths, the checksum of every payload, and the shape of a
// configuration.

#include <cstddef>
#include <vector>

#include "net/peer/peer_message.h"
#include "net/wire/message_framing.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"

namespace lignum::net {

// Largest number of entries in one message. A leader stops at raft::Options::append_bytes_max,
// where every entry counts at least kEntryOverheadBytes, so it always sends fewer (checked in
// server/service/call.cc).
inline constexpr std::size_t kPeerEntriesMax = 16384;

// Larger than the limits for clients: a message full of small entries has a large header.
inline constexpr MessageLimits kPeerLimits{.header_bytes_max = std::size_t{2} << 20,
                                           .message_bytes_max = std::size_t{18} << 20};

struct EncodedPeerMessage {
  // Prefix and protobuf header.
  std::vector<std::byte> head;
  // Must be sent after `head`, in this order.
  std::vector<Payload> payload;
};

// The message may contain at most kPeerEntriesMax entries, whose indexes must follow
// AppendEntries::previous without a gap (CHECKed).
[[nodiscard]] EncodedPeerMessage encode_peer_message(const PeerMessage& message);

// Decodes a message from MessageReader. kProtocol if encode_peer_message() could not have created
// it; kCorrupt if a payload fails its checksum. The entries share the memory of `payload`.
[[nodiscard]] Result<PeerMessage> decode_peer_message(Bytes header, const Payload& payload);

}  // namespace lignum::net
