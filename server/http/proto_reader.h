#pragma once

// Encodings in the requests of other log systems: text for bytes, and the wire format of protobuf.

#include <google/protobuf/io/coded_stream.h>

#include <cstdint>
#include <string>
#include <string_view>

namespace lignum::server::http {

// Appends `text` to `out` as a JSON string, with its quotes. Bytes that are not UTF-8 become
// U+FFFD.
void append_json(std::string_view text, std::string& out);
// With padding (RFC 4648, section 4).
[[nodiscard]] std::string base64(std::string_view bytes);
// In small letters.
[[nodiscard]] std::string hexadecimal(std::string_view bytes);

// Reads a protobuf message field by field, without copying it.
//
// Generated classes would need a hundred times the memory of a body that consists of empty
// messages, and refuse a whole request because one attribute is damaged.

//     ProtoReader in(message);
//     while (in.next()) {
//       if (in.field() == 5) body = in.bytes();
//     }
class ProtoReader {
 public:
  // `message` must outlive the reader.
  explicit ProtoReader(std::string_view message);

  // Moves to the next field. False at the end, and at the first byte that is not protobuf.
  [[nodiscard]] bool next();
  // True if next() stopped before the end.
  [[nodiscard]] bool corrupt() const { return corrupt_; }

  [[nodiscard]] int field() const { return field_; }
  // The bits of a number; 0 for strings and messages.
  [[nodiscard]] std::uint64_t number() const { return number_; }
  // A string or message; empty for numbers. Points into the message.
  [[nodiscard]] std::string_view bytes() const { return bytes_; }

 private:
  [[nodiscard]] bool read_value(std::uint32_t wire_type);

  google::protobuf::io::CodedInputStream in_;
  int field_ = 0;
  std::uint64_t number_ = 0;
  std::string_view bytes_;
  bool corrupt_ = false;
};

}  // namespace lignum::server::http
