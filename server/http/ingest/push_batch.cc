#include "server/http/ingest/push_batch.h"

#include <xxhash.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "server/base/stream_validation.h"
#include "storage/format/level.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_fields.h"
#include "storage/parse/line_parser.h"
#include "storage/text/stream_template.h"

namespace lignum::server::http {

std::uint64_t hash_labels(std::span<const Field> labels) {
  std::uint64_t sum = 0;
  for (const Field& label : labels) {
    sum += XXH3_64bits_withSeed(label.value.data(), label.value.size(),
                                XXH3_64bits(label.name.data(), label.name.size()));
  }
  return sum;
}

std::size_t memory_of(const Record& record) {
  std::size_t bytes = record.value.size() + (record.key ? record.key->size() : 0);
  for (const Field& field : record.fields) bytes += field.name.size() + field.value.size();
  // Every part repeats the fields, which may be three quarters of it.
  const bool has_large_fields = bytes - record.value.size() > kRecordBytesMax / 8;
  const std::size_t copies = bytes < kRecordBytesMax / 2 ? 2 : has_large_fields ? 9 : 3;
  return record.fields.capacity() * sizeof(Field) + copies * (bytes + record.origin.size());
}

void PushBatchBuilder::add_field(std::string_view name, std::string value,
                                 std::vector<Field>& fields) {
  const std::size_t bytes = 2 * sizeof(Field) + name.size() + value.size();
  if (full() || !charge_.add(bytes)) return;
  field_bytes_ += bytes;
  fields.push_back({.name = std::string(name), .value = std::move(value)});
}

void PushBatchBuilder::add_fields(std::span<const Field> more, std::vector<Field>& fields) {
  for (const Field& field : more) {
    if (full()) return;
    add_field(field.name, field.value, fields);
  }
}

void PushBatchBuilder::add(PushRecord record) {
  // Covers the deque's index, and the record's framing and fingerprint in a batch.
  constexpr std::size_t kElementBytes = sizeof(PushRecord) + 64;
  // Its fields are charged already, and so are those of its stream or resource.
  const std::size_t bytes = kElementBytes + record.stream.size() + memory_of(record.record);
  const std::size_t charged = std::min(bytes, std::exchange(field_bytes_, 0));
  if (full() || !charge_.add(bytes - charged)) return;
  for (Field& field : record.record.fields) {
    if (field.name == kLevelHeader) field.name += '_';
    if (field.name.starts_with(kOriginPrefix)) field.name.insert(0, "extracted_");
  }
  batch_.repeatable = batch_.repeatable && record.time_ns;
  batch_.records.push_back(std::move(record));
}

void PushBatchBuilder::refuse(std::string why, std::uint64_t records) {
  batch_.refused += records;
  if (batch_.error_message.empty()) batch_.error_message = std::move(why);
}

std::optional<Level> PushBatchBuilder::level_in(std::string_view line) {
  if (!memory().scratch(storage::parser_bytes(line))) return std::nullopt;
  return storage::parse_level_and_time(line, {}).level;
}

Result<PushBatch> PushBatchBuilder::take() && {
  TRY(memory().check());
  const bool nothing = batch_.records.empty() && !batch_.error_message.empty();
  if (nothing) return fail(Errc::kInvalidArgument, batch_.error_message);
  charge_.keep();
  return std::move(batch_);
}

std::optional<std::string> stream_name_from(std::string_view text) {
  std::string name = sanitize_stream_name(text, kStreamNameBytesMax);
  if (!check_new_stream_name(name)) return std::nullopt;
  return name;
}

}  // namespace lignum::server::http
