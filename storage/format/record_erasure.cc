#include "storage/format/record_erasure.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/checksums.h"
#include "storage/format/compression.h"
#include "storage/format/offset_set.h"
#include "storage/format/record.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_batch_reader.h"
#include "storage/format/record_codec.h"

namespace lignum {

namespace {

// Appends a record that has no key, no value, and at most one header.
void append_empty_record(const RecordFields& record, std::optional<std::string_view> header,
                         std::string_view header_value, std::vector<std::byte>& out) {
  const auto text_bytes = [](std::string_view text) {
    return varint_bytes(std::ssize(text)) + text.size();
  };
  // The attributes, the key, the value and the number of headers take one byte each.
  const std::size_t bytes = 4 + varint_bytes(record.timestamp_delta) +
                            varint_bytes(record.offset_delta) +
                            (header ? text_bytes(*header) + text_bytes(header_value) : 0);
  append_varint(out, static_cast<std::int64_t>(bytes));
  out.resize(out.size() + bytes);
  RecordWriter writer{std::span(out).last(bytes)};
  writer.byte(record.placeholder ? kPlaceholderAttribute : 0);
  writer.varint(record.timestamp_delta);
  writer.varint(record.offset_delta);
  writer.nullable_bytes(std::nullopt);  // key
  writer.nullable_bytes(std::nullopt);  // value
  writer.varint(header ? 1 : 0);
  if (!header) return;
  writer.nullable_bytes(std::as_bytes(std::span(*header)));
  writer.nullable_bytes(std::as_bytes(std::span(header_value)));
}

// Without a header, a placeholder is never larger than the record that it replaces.
void append_placeholder(RecordFields record, std::optional<std::string_view> header,
                        std::vector<std::byte>& out) {
  record.placeholder = true;
  append_empty_record(record, header, {}, out);
}

struct ReplacedRecords {
  // Uncompressed.
  std::vector<std::byte> bytes;
  bool changed = false;
};

// `reader` must be at its first record.
Result<ReplacedRecords> replace_records(const BatchReader& reader, const OffsetSet& erased,
                                        std::optional<std::string_view> header) {
  ReplacedRecords replaced;
  RecordCursor records(reader.remaining());
  for (Offset offset(static_cast<std::uint64_t>(reader.header().base_offset)); !records.at_end();
       offset = offset.next()) {
    const Bytes rest = records.remaining();
    RecordFields fields;
    if (const auto error = parse_record(records, fields)) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("the record at offset {}: {}", offset.value(), *error));
    }
    if (!fields.placeholder && erased.overlaps({.from = offset, .to = offset.next()})) {
      append_placeholder(fields, header, replaced.bytes);
      replaced.changed = true;
    } else {
      const Bytes record = rest.first(rest.size() - records.remaining().size());
      replaced.bytes.insert(replaced.bytes.end(), record.begin(), record.end());
    }
  }
  return replaced;
}

// Returns placeholders that differ only in their offsets, and so compress to a few bytes each.
std::vector<std::byte> uniform_placeholders(std::uint32_t count) {
  std::vector<std::byte> records;
  RecordFields fields;
  for (std::uint32_t i = 0; i < count; ++i) {
    fields.offset_delta = i;
    append_placeholder(fields, std::nullopt, records);
  }
  return records;
}

Result<std::vector<std::byte>> assemble_batch(Bytes original, Codec original_codec, Bytes records) {
  TRY_ASSIGN(stored, recompress(original_codec, records, kBatchRecordsBytesMax));
  if (stored) return make_erased_batch(original, stored->codec, stored->bytes);
  return fail(Errc::kTooLarge,
              fmt::format("the batch at offset {} exceeds {} bytes once its records are erased; "
                          "erase all of its records, or trim the shard",
                          base_offset_of(original).value(), kBatchBytesMax));
}

}  // namespace

Result<std::vector<std::byte>> empty_records(Bytes batch, std::string_view header,
                                             FunctionRef<std::string(std::string_view value)> keep,
                                             std::size_t& decoded_bytes) {
  TRY_ASSIGN(reader, BatchReader::open(batch));
  decoded_bytes += reader.remaining().size();
  std::vector<std::byte> emptied;
  for (RecordCursor records(reader.remaining()); !records.at_end();) {
    RecordFields fields;
    std::string kept;
    auto error = parse_record(records, fields);
    for (std::int64_t i = 0; i < fields.header_count && !error && kept.empty(); ++i) {
      HeaderView found;
      error = parse_header(fields.headers, found);
      if (error || found.key != header || !found.value) continue;
      kept = keep({reinterpret_cast<const char*>(found.value->data()), found.value->size()});
    }
    if (error) return fail(Errc::kInvalidArgument, fmt::format("a record is invalid: {}", *error));
    fields.timestamp_delta = 0;
    append_empty_record(fields, kept.empty() ? std::nullopt : std::optional(header), kept, emptied);
  }
  // With the producer's ID and sequence, a writer could make its next batch look like a duplicate.
  const BatchHeader anonymous{.base_offset = reader.header().base_offset,
                              .last_offset_delta = reader.header().last_offset_delta,
                              .producer_id = -1,
                              .producer_epoch = -1,
                              .base_sequence = -1,
                              .record_count = reader.header().record_count};
  return assemble_batch(encode_batch(anonymous, {}), Codec::kNone, emptied);
}

Result<bool> erase_records(Entry& batch, const OffsetSet& erased, std::size_t* decoded_bytes) {
  EntryHeader& header = batch.header;
  if (!erased.overlaps(offsets_of(header))) return false;
  TRY_ASSIGN(reader, BatchReader::open(batch.payload.bytes()));
  if (decoded_bytes != nullptr) *decoded_bytes += reader.remaining().size();
  TRY_ASSIGN(replaced, replace_records(reader, erased, kErasedHeader));
  if (!replaced.changed) return false;
  if (replaced.bytes.size() > std::max(kBatchRecordsBytesMax, reader.remaining().size())) {
    TRY_ASSIGN(shorter, replace_records(reader, erased, std::nullopt));
    replaced = std::move(shorter);
  }
  const Codec codec = reader.header().codec().value_or(Codec::kNone);
  auto assembled = assemble_batch(batch.payload.bytes(), codec, replaced.bytes);
  if (!assembled && erased.count_in(offsets_of(header)) == header.record_count) {
    // The timestamps of a million tiny records can fill a batch by themselves. They are given up,
    // because callers rely on being able to erase a whole batch.
    assembled =
        assemble_batch(batch.payload.bytes(), codec, uniform_placeholders(header.record_count));
  }
  TRY_ASSIGN(bytes, std::move(assembled));
  if (!header.original) {
    header.original = EntryHeader::Original{.payload_bytes = header.payload_bytes,
                                            .payload_crc = header.payload_crc};
  }
  header.payload_bytes = static_cast<std::uint32_t>(bytes.size());
  header.payload_crc = crc32c(bytes);
  batch.payload = Payload(std::move(bytes));
  return true;
}

}  // namespace lignum
