// Fuzzes the OTLP logs decoder. The records of an accepted body must be appendable. The first input
// byte selects the encoding, and the rest is the body.

#include <cstddef>
#include <cstdint>
#include <optional>

#include "net/client/client.h"
#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "server/base/stream_validation.h"
#include "server/http/ingest/push_batch.h"
#include "server/http/otlp/otlp_logs.h"
#include "storage/format/level.h"
#include "tests/fuzz/fuzz.h"
#include "tests/server/http/limited_memory.h"

namespace lignum::fuzz::otlp_logs_fuzz {

FUZZ_TARGET(otlp_logs, bytes) {
  using server::http::Encoding;
  Input input(bytes);
  const Encoding encoding =
      input.take<std::uint8_t>() % 2 == 0 ? Encoding::kProtobuf : Encoding::kJson;
  server::http::LimitedMemory memory(std::size_t{16} << 20U);
  const auto records =
      server::http::read_otlp_logs(text_of(input.rest()), encoding, std::nullopt, memory.meter);
  if (!records) {
    CHECK(!server::http::otlp_failure(encoding, records.error()).empty());
    return;
  }
  CHECK(memory.covers(*records));
  for (const auto& sent : records->records) {
    CHECK(server::check_new_stream_name(sent.stream));
    for (const Field& field : sent.record.fields) CHECK(field.name != kLevelHeader);
  }
}

}  // namespace lignum::fuzz::otlp_logs_fuzz
