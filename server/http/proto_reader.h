#pragma once

// A reader for the protobuf wire format, used for Loki and OTLP requests.

#include <google/protobuf/io/coded_stream.h>

#include <cstdint>
#include <string_view>

namespace lignum::server::http {

// Reads a protobuf message field by field, without copying it.
//
// For a body that consists of empty messages, generated classes would need a hundred times its size
// in memory. They also reject a whole request for one malformed attribute.

//     ProtoReader in(message);
//     while (in.next()) {
//       if (in.field() == 5) body = in.bytes();
//     }
class ProtoReader {
 public:
  // `message` must outlive the reader.
  explicit ProtoReader(std::string_view message);

  // Advances to the next field. Returns false at the end of the message or on malformed input.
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
