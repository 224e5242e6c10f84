#pragma once

// A memory meter with a private pool, for tests of the decoders and of LogQL.

#include <cstddef>

#include "net/client/client.h"
#include "net/wire/memory_meter.h"
#include "net/wire/resource_budget.h"
#include "server/http/ingest/push_batch.h"

namespace lignum::server::http {

struct LimitedMemory {
  explicit LimitedMemory(std::size_t bytes)
      : pool({.name = "memory", .units = bytes, .bytes = true, .setting = "limits.memory"}) {}

  // True if the buffers of the records take at most twice what was charged.
  [[nodiscard]] bool covers(const PushBatch& batch) const {
    std::size_t bytes = batch.records.size() * sizeof(PushRecord);
    for (const PushRecord& sent : batch.records) {
      bytes += sent.record.value.capacity() + sent.record.fields.capacity() * sizeof(Field);
      for (const Field& field : sent.record.fields) bytes += field.name.size() + field.value.size();
    }
    return bytes <= 2 * meter.used();
  }

  net::Budget pool;
  net::Grant grant = pool.try_acquire({}, 0).value();
  net::MemoryMeter meter{grant, {.limit = pool.largest_grant()}};
};

}  // namespace lignum::server::http
