// Fuzzes the decoder of Elasticsearch's bulk requests. Each item of an accepted body must have
// either a refusal or a record that can be appended. The input is the body.

#include <algorithm>
#include <cstddef>
#include <utility>

#include "net/client/client.h"
#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "server/base/stream_validation.h"
#include "server/http/elasticsearch/bulk_decoder.h"
#include "storage/format/level.h"
#include "tests/fuzz/fuzz.h"
#include "tests/server/http/limited_memory.h"

namespace lignum::fuzz::elasticsearch_bulk_fuzz {

FUZZ_TARGET(elasticsearch_bulk, input) {
  using server::http::BulkItem;
  server::http::LimitedMemory memory(std::size_t{16} << 20U);
  const auto request = server::http::read_bulk(text_of(input), {}, memory.meter);
  if (!request) return;
  CHECK(memory.covers(request->batch));
  const auto has_record = [](const BulkItem& item) { return item.refusal.empty(); };
  CHECK(std::cmp_equal(std::ranges::count_if(request->items, has_record),
                       request->batch.records.size()));
  for (const auto& sent : request->batch.records) {
    CHECK(server::check_new_stream_name(sent.stream));
    for (const Field& field : sent.record.fields) CHECK(field.name != kLevelHeader);
  }
}

}  // namespace lignum::fuzz::elasticsearch_bulk_fuzz
