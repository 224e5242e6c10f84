#pragma once

// Turns the frames of one syslog sender into records, each with the name of its stream.

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/ingest/record_builder.h"
#include "net/ingest/rule_runner.h"
#include "server/syslog/framer.h"
#include "server/syslog/message_parser.h"

namespace lignum::server::syslog {

// The record of a message, or of a part of a long message.
struct Message {
  std::string stream;
  Record record;
  // False for all parts but the last, so that a message is counted once.
  bool is_last_part = true;
  // The writer has run the ingest rules of `stream`, and those of the fallback stream.
  bool has_own_rules = false;
  bool has_fallback_rules = false;
  // The writer has left the message to a later round. Its bytes have counted against the quota.
  bool is_postponed = false;
  // A hash of the sender's address, which selects the shard. An ingest rule may change the field
  // `sender`, so the writer cannot use that.
  std::uint32_t sender_hash = 0;
  // The time that the rules have taken for its sender in the writer's current round.
  std::chrono::nanoseconds* rule_time = nullptr;
  // Shared by the parts of a long message, and null otherwise. Only the writer accesses the state.
  std::shared_ptr<ingest::FragmentState> fragments = nullptr;
};

// Consecutive messages of one sender.
struct Chunk {
  std::vector<Message> messages;
  // An estimate of their memory.
  std::size_t bytes = 0;
  // The number of complete messages, and of the malformed ones among them.
  std::uint64_t count = 0;
  std::uint64_t malformed = 0;
};

// Does no I/O. Not thread-safe.
class MessageDecoder {
 public:
  // `stream` is a template whose placeholders name fields (storage/text/stream_template.h), and
  // must outlive the decoder. `name` is the prefix of the IDs of split records, and must be unique.
  MessageDecoder(std::string_view stream, std::string name)
      : stream_(stream), splitter_(std::move(name)) {}

  // Adds the record of `frame` to `chunk`. A trailing line break or NUL is not stored.
  void decode(const Frame& frame, const ParseOptions& options, Chunk& chunk);
  // The memory that is kept between the fragments of a message.
  [[nodiscard]] std::size_t buffer_bytes() const;

 private:
  [[nodiscard]] std::string stream_of(const Record& record) const;

  const std::string_view stream_;
  ingest::RecordSplitter splitter_;
  // The time, level and fields of a message whose last fragment has not arrived.
  std::optional<Record> unfinished_;
  std::shared_ptr<ingest::FragmentState> fragments_;
};

}  // namespace lignum::server::syslog
