#include "server/syslog/message_decoder.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/ingest/record_parser.h"
#include "net/ingest/rule_runner.h"
#include "net/routing/hash_ring.h"
#include "server/syslog/framer.h"
#include "server/syslog/message_parser.h"
#include "storage/query/mask.h"
#include "storage/text/encoding.h"
#include "storage/text/stream_template.h"

namespace lignum::server::syslog {

namespace {

std::size_t record_memory(const Record& record) {
  std::size_t bytes = record.value.size() + record.fields.capacity() * sizeof(Field);
  for (const Field& field : record.fields) bytes += field.name.size() + field.value.size();
  return bytes;
}

}  // namespace

std::size_t MessageDecoder::buffer_bytes() const {
  // An ingest rule may hold back the end of a fragment.
  return unfinished_ ? record_memory(*unfinished_) + query::FragmentMasker::kOverlapBytes : 0;
}

std::string MessageDecoder::stream_of(const Record& record) const {
  return expand_stream_template(stream_, [&record](std::string_view name) {
    const auto field = std::ranges::find(record.fields, name, &Field::name);
    return field == record.fields.end() ? std::string() : field->value;
  });
}

void MessageDecoder::decode(const Frame& frame, const ParseOptions& options, Chunk& chunk) {
  const std::string_view text =
      frame.continues ? frame.text : strip_right(frame.text, std::string_view("\r\n\0", 3));
  Record record = unfinished_ ? *std::move(unfinished_) : parse_message(text, options);
  if (unfinished_) record.value = to_bytes(text);
  unfinished_.reset();
  if (frame.continues) {
    unfinished_ = record;
    unfinished_->value = to_bytes({});
  }
  bool malformed = !record.fields.empty() && record.fields.back().name == ingest::kParseErrorField;
  if (frame.truncated && !std::exchange(malformed, true)) {
    record.fields.push_back({.name = std::string(ingest::kParseErrorField),
                             .value = "the connection ended within the message"});
  }
  const std::string stream = stream_of(record);
  std::vector<Record> parts = splitter_.cut(std::move(record), {.continues = frame.continues});
  if (!fragments_ && (frame.continues || parts.size() > 1)) {
    fragments_ = std::make_shared<ingest::FragmentState>();
  }
  const auto sender_hash =
      static_cast<std::uint32_t>(net::murmur2(std::as_bytes(std::span(options.sender))));
  for (Record& part : parts) {
    chunk.messages.push_back({.stream = stream,
                              .record = std::move(part),
                              .is_last_part = false,
                              .sender_hash = sender_hash,
                              .fragments = fragments_});
    chunk.bytes += sizeof(Message) + stream.size() + record_memory(chunk.messages.back().record);
  }
  if (frame.continues) return;
  fragments_.reset();
  chunk.messages.back().is_last_part = true;
  ++chunk.count;
  if (malformed) ++chunk.malformed;
}

}  // namespace lignum::server::syslog
