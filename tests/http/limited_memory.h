#pragma once

// The memory of a request that has a pool to itself, for tests of the decoders and of LogQL.

#include <cstddef>

#include "net/wire/budget.h"
#include "net/wire/memory_meter.h"

namespace lignum::server::http {

struct LimitedMemory {
  explicit LimitedMemory(std::size_t bytes)
      : pool({.name = "memory", .units = bytes, .bytes = true, .setting = "limits.memory"}) {}

  net::Budget pool;
  net::Grant grant = pool.try_acquire({}, 0).value();
  net::MemoryMeter meter{grant, {.limit = pool.largest_grant()}};
};

}  // namespace lignum::server::http
