// Fuzzes the framing and the parser of syslog. Every input must give records that can be appended,
// however it is divided among reads, and no text may be lost. The first input byte is the size of
// a read; the rest is what a connection receives, and also one datagram.

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <string_view>

#include "net/client/client.h"
#include "net/ingest/record_builder.h"
#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "server/base/stream_validation.h"
#include "server/syslog/framer.h"
#include "server/syslog/message_decoder.h"
#include "server/syslog/message_parser.h"
#include "storage/format/level.h"
#include "tests/fuzz/fuzz.h"

namespace lignum::fuzz::syslog_fuzz {

namespace {

namespace syslog = server::syslog;

constexpr syslog::ParseOptions kOptions{.now = WallTime(std::chrono::days(20'000)),
                                        .sender = "::1"};

syslog::Chunk receive(std::string_view input, std::size_t step) {
  syslog::Framer framer;
  syslog::MessageDecoder decoder("{app}{host}", "fuzz");
  syslog::Chunk chunk;
  for (std::size_t at = 0; at < input.size(); at += step) {
    framer.append(input.substr(at, step));
    while (const auto frame = framer.next()) decoder.decode(*frame, kOptions, chunk);
  }
  if (const auto frame = framer.finish()) decoder.decode(*frame, kOptions, chunk);
  return chunk;
}

}  // namespace

FUZZ_TARGET(syslog, bytes) {
  Input input(bytes);
  const std::size_t step = std::size_t{input.take<std::uint8_t>()} + 1;
  const std::string_view text = text_of(input.rest());

  const Record record = syslog::parse_message(text, kOptions);
  CHECK(text.ends_with(text_of(record.value)));
  if (record.fields.back().name == "parse_error") CHECK(record.value.size() == text.size());

  const syslog::Chunk chunk = receive(text, step);
  CHECK(std::ranges::equal(chunk.messages, receive(text, text.size()).messages,
                           [](const syslog::Message& left, const syslog::Message& right) {
                             return left.record.value == right.record.value;
                           }));
  for (const syslog::Message& message : chunk.messages) {
    CHECK(server::check_new_stream_name(message.stream));
    CHECK(ingest::RecordSplitter::check(message.record));
    CHECK(message.record.time >= 0);
    for (const Field& field : message.record.fields) CHECK(field.name != kLevelHeader);
  }
}

}  // namespace lignum::fuzz::syslog_fuzz
