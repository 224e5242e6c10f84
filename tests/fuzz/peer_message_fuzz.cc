// Fuzzes decode_peer_message() with arbitrary headers and payloads. An accepted message must be
// accepted again after it is re-encoded.

#include <cstddef>
#include <cstdint>
#include <utility>
#include <vector>

#include "net/peer/peer_codec.h"
#include "net/wire/message_framing.h"
#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "tests/fuzz/fuzz.h"

namespace lignum::fuzz::peer_message_fuzz {

FUZZ_TARGET(peer_message, input) {
  Input parts(input);
  const Bytes header = parts.take_bytes(parts.take<std::uint16_t>());
  const auto message = net::decode_peer_message(header, Payload::copy_of(parts.rest()));
  if (!message) return;
  const net::EncodedPeerMessage encoded = net::encode_peer_message(*message);
  std::vector<std::byte> payload;
  for (const Payload& slice : encoded.payload) {
    payload.insert(payload.end(), slice.bytes().begin(), slice.bytes().end());
  }
  const auto again = net::decode_peer_message(Bytes(encoded.head).subspan(net::kPrefixBytes),
                                              Payload(std::move(payload)));
  CHECK(again.has_value());
  CHECK(again->from() == message->from() && again->to() == message->to());
}

}  // namespace lignum::fuzz::peer_message_fuzz
