// Fuzzes the Kafka message codecs. The input is one byte each for the API key, version and
// direction, then the body. A decoded message is re-encoded, and those bytes must be stable across
// another round trip.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>

#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/consumer_messages.h"
#include "tests/fuzz/fuzz.h"
#include "tests/server/kafka/wire.h"

namespace lignum::fuzz::kafka_message_fuzz {

namespace {

namespace kafka = server::kafka;

template <class Message>
bool is_flexible(std::int16_t version) {
  if constexpr (requires { Message::kFlexibleFrom; }) return version >= Message::kFlexibleFrom;
  return false;
}

template <class Message>
void round_trip(Bytes body, std::int16_t version) {
  Message message;
  kafka::Reader reader(Payload::copy_of(body), version);
  reader(message);
  if (!reader.ok()) return;
  const std::string once = kafka::encoded(message, version);
  const std::size_t consumed = body.size() - reader.rest().size();
  // The flexible encoding has tags, which are skipped, and varints, which may be padded.
  CHECK(is_flexible<Message>(version) ? once.size() <= consumed : once.size() == consumed);
  const std::optional<Message> again = kafka::decoded<Message>(once, version);
  CHECK(again.has_value());
  CHECK(kafka::encoded(*again, version) == once);
}

}  // namespace

FUZZ_TARGET(kafka_message, input) {
  Input script(input);
  const auto key = script.take<std::uint8_t>();
  const std::int16_t version = script.take<std::uint8_t>();
  const bool is_request = script.take<std::uint8_t>() % 2 == 0;
  round_trip<kafka::RequestHeader>(script.rest(), 0);
  round_trip<kafka::ConsumerAssignment>(script.rest(), 0);
  kafka::each_kind([&]<class Each>(Each /*kind*/) {
    if (Each::kKey != key) return;
    if (is_request) return round_trip<typename Each::Request>(script.rest(), version);
    round_trip<typename Each::Request::Response>(script.rest(), version);
  });
}

}  // namespace lignum::fuzz::kafka_message_fuzz
