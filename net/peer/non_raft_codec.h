#pragma once

// Converts node-to-node messages other than Raft RPCs to and from protobuf: snapshot transfer
// (snapshot_messages.h), log repair (repair_messages.h), and a few control messages such as leave
// requests and size reports (peer_message.h). The peer codec (peer_codec.h) calls these pure
// functions.

#include <vector>

#include "net/peer/peer_message.h"
#include "net/proto/peer.pb.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"

namespace lignum::net {

// True if the body of `header` is any of these messages, so that decode_non_raft_message() must
// decode it.
[[nodiscard]] bool is_non_raft_message(const peer::PeerHeader& header);
// Sets the body of `header` and appends the payloads. The other fields of `header` must be set. The
// body must be one of the messages above and within its limits (CHECKed).
void encode_non_raft_message(const PeerMessage& message, peer::PeerHeader& header,
                             std::vector<Payload>& payload);
// Sets message.body. The caller must already have set the fields of `message` that identify the
// Raft group (group and incarnation). Returns kProtocol for a malformed message, and kCorrupt if a
// payload fails its checksum.
[[nodiscard]] Result<void> decode_non_raft_message(const peer::PeerHeader& header,
                                                   const Payload& payload, PeerMessage& message);

}  // namespace lignum::net
