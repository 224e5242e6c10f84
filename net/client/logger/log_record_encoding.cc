#include "net/client/logger/log_record_encoding.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <string_view>
#include <variant>

#include "net/client/logger/log_field.h"
#include "raft/base/check.h"
#include "raft/base/types.h"
#include "storage/format/level.h"
#include "storage/format/record_batch.h"

namespace lignum::net {

namespace {

// Tags the next element: the message, which ends the record, or a field.
enum class Part : std::uint8_t { kMessage, kText, kBare };

// Space reserved for the batch encoding's length prefixes, the level and "cut_bytes".
constexpr std::size_t kFrameBytes = std::size_t{16} << 10;
constexpr std::size_t kTextBytesMax = kRecordBytesMax - kFrameBytes;
// The fields leave the other half to the message.
constexpr std::size_t kFieldBytesMax = kTextBytesMax / 2;
constexpr std::size_t kFieldsMax = kRecordHeadersMax - 2;
constexpr std::string_view kCutField = "cut_bytes";

// Grows `out` by `bytes` and returns a pointer to the new space.
char* extend(RecordBuffer& out, std::size_t bytes) {
  const std::size_t size = out.size();
  out.resize(size + bytes);
  return out.data() + size;
}

template <class T>
char* put(T value, char* at) {
  std::memcpy(at, &value, sizeof(T));
  return at + sizeof(T);
}

std::size_t text_bytes(std::string_view text) { return sizeof(std::uint32_t) + text.size(); }

char* put_text(std::string_view text, char* at) {
  at = put(static_cast<std::uint32_t>(text.size()), at);
  // An empty view may have no data.
  if (!text.empty()) std::memcpy(at, text.data(), text.size());
  return at + text.size();
}

template <class T>
T take(std::string_view& encoded) {
  CHECK(encoded.size() >= sizeof(T));
  T value;
  // NOLINTNEXTLINE(bugprone-suspicious-stringview-data-usage): the size is checked above.
  std::memcpy(&value, encoded.data(), sizeof(T));
  encoded.remove_prefix(sizeof(T));
  return value;
}

std::string_view take_text(std::string_view& encoded) {
  const auto size = take<std::uint32_t>(encoded);
  CHECK(encoded.size() >= size);
  const std::string_view text = encoded.substr(0, size);
  encoded.remove_prefix(size);
  return text;
}

// At most `bytes_max` bytes, without half a UTF-8 character at the end.
std::string_view cut_text(std::string_view text, std::size_t bytes_max) {
  if (text.size() <= bytes_max) return text;
  constexpr std::size_t kContinuationsMax = 3;
  for (std::size_t back = 0; back <= std::min(bytes_max, kContinuationsMax); ++back) {
    const auto byte = static_cast<unsigned char>(text[bytes_max - back]);
    if ((byte & 0xC0U) != 0x80U) return text.substr(0, bytes_max - back);
  }
  return text.substr(0, bytes_max);
}

class LogRecordEncoder {
 public:
  explicit LogRecordEncoder(RecordBuffer& out) : out_(out) {}

  void field(const LogField& field) {
    const std::string_view name = field.name == kLevelHeader ? "level_" : field.name;
    std::visit([&](const auto& value) { add(name, value); }, field.value.held());
  }

  void message(std::string_view text) {
    const std::string_view retained = cut_text(text, kTextBytesMax - bytes_);
    cut_ += text.size() - retained.size();
    if (cut_ > 0) put_field(Part::kBare, kCutField, number(cut_));
    char* const at = extend(out_, sizeof(Part) + text_bytes(retained));
    put_text(retained, put(Part::kMessage, at));
  }

 private:
  void add(std::string_view name, std::string_view value) { limited(Part::kText, name, value); }
  void add(std::string_view name, char value) { limited(Part::kText, name, {&value, 1}); }
  void add(std::string_view name, bool value) {
    limited(Part::kBare, name, value ? "true" : "false");
  }
  void add(std::string_view name, double value) {
    // JSON cannot represent infinity or NaN.
    limited(std::isfinite(value) ? Part::kBare : Part::kText, name, number(value));
  }
  template <class Integer>
  void add(std::string_view name, Integer value) {
    limited(Part::kBare, name, number(value));
  }

  template <class T>
  std::string_view number(T value) {
    const auto end = std::to_chars(digits_.data(), digits_.data() + digits_.size(), value).ptr;
    return {digits_.data(), static_cast<std::size_t>(end - digits_.data())};
  }

  void limited(Part part, std::string_view name, std::string_view value) {
    const std::size_t space = kFieldBytesMax - bytes_;
    if (fields_ == kFieldsMax || name.size() >= space) {
      cut_ += name.size() + value.size();
      return;
    }
    const std::string_view retained = cut_text(value, space - name.size());
    cut_ += value.size() - retained.size();
    bytes_ += name.size() + retained.size();
    ++fields_;
    put_field(part, name, retained);
  }

  void put_field(Part part, std::string_view name, std::string_view value) {
    char* const at = extend(out_, sizeof(Part) + text_bytes(name) + text_bytes(value));
    put_text(value, put_text(name, put(part, at)));
  }

  RecordBuffer& out_;
  // The longest double has 24 characters.
  std::array<char, 32> digits_{};
  std::size_t bytes_ = 0;
  std::size_t fields_ = 0;
  std::size_t cut_ = 0;
};

}  // namespace

void encode_log_record(const LogRecordView& record, RecordBuffer& out) {
  put(record.level, put(record.time, extend(out, sizeof(TimeMs) + sizeof(Level))));
  LogRecordEncoder encoder(out);
  for (const LogField& field : record.bound) encoder.field(field);
  for (const LogField& field : record.fields) encoder.field(field);
  encoder.message(record.text);
}

void decode_log_record(std::string_view encoded, DecodedLogRecord& out) {
  out.time = take<TimeMs>(encoded);
  out.level = take<Level>(encoded);
  out.fields.clear();
  out.bare.clear();
  for (auto part = take<Part>(encoded); part != Part::kMessage; part = take<Part>(encoded)) {
    const std::string_view name = take_text(encoded);
    out.fields.push_back({.name = name, .value = take_text(encoded)});
    out.bare.push_back(part == Part::kBare);
  }
  out.text = take_text(encoded);
}

}  // namespace lignum::net
