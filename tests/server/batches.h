#pragma once

// Builds small record batches for server tests.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "storage/format/compression.h"
#include "storage/format/record.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_batch_builder.h"

namespace lignum::server::testing {

// `records` records with the values "<text>0", "<text>1" ...
inline std::vector<std::byte> make_batch(std::uint32_t records,
                                         std::optional<ProducerInfo> producer,
                                         std::string_view text = "record ") {
  BatchBuilder builder;
  for (std::uint32_t i = 0; i < records; ++i) {
    const std::string value = std::string(text) + std::to_string(i);
    const auto added = builder.add({.timestamp = 1'700'000'000'000 + i,
                                    .key = std::nullopt,
                                    .value = std::as_bytes(std::span(value)),
                                    .headers = {}});
    CHECK(added.has_value());
  }
  auto batch = builder.build(producer, Codec::kNone);
  CHECK(batch.has_value());
  return std::move(*batch);
}

// One record with a key, as a compacted stream requires.
inline std::vector<std::byte> make_keyed_batch(Bytes key, Bytes value) {
  BatchBuilder builder;
  CHECK(builder.add({.key = key, .value = value, .headers = {}}).has_value());
  return builder.build(std::nullopt, Codec::kNone).value();
}

}  // namespace lignum::server::testing
