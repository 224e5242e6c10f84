#include "server/http/formats/sent_record.h"

#include <fmt/format.h>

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
#include "server/meta/stream_settings.h"
#include "storage/format/level.h"

namespace lignum::server::http {

bool SentRecords::spend(std::size_t bytes) {
  if (!full()) bytes_ += bytes;
  return !full();
}

void SentRecords::add_field(std::string_view name, std::string value, std::vector<Field>& fields) {
  // A vector that grows has room for twice as many elements.
  if (!spend(2 * sizeof(Field) + name.size() + value.size())) return;
  fields.push_back({.name = std::string(name), .value = std::move(value)});
}

void SentRecords::add_fields(std::span<const Field> more, std::vector<Field>& fields) {
  for (const Field& field : more) {
    if (full()) return;
    add_field(field.name, field.value, fields);
  }
}

void SentRecords::add(SentRecord record) {
  if (!spend(2 * sizeof(SentRecord) + record.stream.size() + record.record.value.size())) return;
  for (Field& field : record.record.fields) {
    if (field.name == kLevelHeader) field.name += '_';
  }
  batch_.repeatable = batch_.repeatable && record.time_ns;
  batch_.records.push_back(std::move(record));
}

void SentRecords::refuse(std::string why, std::uint64_t records) {
  batch_.refused += records;
  if (batch_.trouble.empty()) batch_.trouble = std::move(why);
}

Result<SentBatch> SentRecords::take() && {
  if (full()) {
    return fail(Errc::kTooLarge,
                fmt::format("the records of this request need more than {} MiB of memory; send "
                            "fewer records in one request",
                            kBytesMax >> 20U));
  }
  const bool nothing = batch_.records.empty() && !batch_.trouble.empty();
  if (nothing) return fail(Errc::kInvalidArgument, batch_.trouble);
  return std::move(batch_);
}

std::optional<std::string> stream_name_from(std::string_view text) {
  // No character has more than four bytes.
  text = text.substr(0, 4 * kStreamNameBytesMax);
  std::string name;
  for (const char c : text) {
    // One '-' for each character that is not ASCII, not for each of its bytes.
    const bool continues = (static_cast<unsigned char>(c) & 0xC0U) == 0x80U;
    if (continues) continue;
    name += c == '.' || check_stream_name(std::string_view(&c, 1)) ? c : '-';
    // A name must not begin with this.
    if (name == "-") name.pop_back();
    if (name.size() == kStreamNameBytesMax) break;
  }
  if (!check_new_stream_name(name)) return std::nullopt;
  return name;
}

}  // namespace lignum::server::http
