// Fuzzes the Loki push decoder. The records of an accepted body must be appendable. The first input
// byte selects JSON, protobuf that the target compresses, or an already compressed body. The rest
// is the body.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string_view>

#include "net/client/client.h"
#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "server/base/stream_validation.h"
#include "server/http/ingest/push_batch.h"
#include "server/http/loki/push_decoder.h"
#include "storage/format/compression.h"
#include "storage/format/level.h"
#include "tests/fuzz/fuzz.h"
#include "tests/server/http/limited_memory.h"

namespace lignum::fuzz::loki_push_fuzz {

namespace {

void push(std::string_view body, server::http::Encoding encoding) {
  server::http::LimitedMemory memory(std::size_t{16} << 20U);
  const auto records = server::http::read_loki_push(body, encoding, std::nullopt, memory.meter);
  if (!records) return;
  CHECK(memory.covers(*records));
  for (const auto& sent : records->records) {
    CHECK(server::check_new_stream_name(sent.stream));
    for (const Field& field : sent.record.fields) CHECK(field.name != kLevelHeader);
  }
}

}  // namespace

FUZZ_TARGET(loki_push, bytes) {
  using server::http::Encoding;
  Input input(bytes);
  const unsigned kind = input.take<std::uint8_t>() % 3;
  if (kind == 0) return push(text_of(input.rest()), Encoding::kJson);
  if (kind == 1) return push(text_of(input.rest()), Encoding::kProtobuf);
  const auto compressed = compress(Codec::kSnappy, input.rest());
  CHECK(compressed);
  push(text_of(*compressed), Encoding::kProtobuf);
}

}  // namespace lignum::fuzz::loki_push_fuzz
