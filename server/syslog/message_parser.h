#pragma once

// Converts a syslog message to a record: RFC 5424, RFC 3164 and its common variants, and the
// formats of network devices. docs/inputs.md lists them, and the resulting fields.

#include <string_view>

#include "net/client/client.h"
#include "raft/base/time.h"

namespace lignum::server::syslog {

struct ParseOptions {
  // The time of arrival. It completes and checks the timestamp (event_time.h).
  WallTime now{};
  // The sender's IP address. It is the host of a message that names none.
  std::string_view sender;
  // Use `now` as the event time even if the message has a timestamp.
  bool arrival_time = false;
};

// Never fails. A malformed message becomes the value of the record unchanged, and the last field,
// "parse_error", says what is wrong with it. Thread-safe.
[[nodiscard]] Record parse_message(std::string_view message, const ParseOptions& options);

}  // namespace lignum::server::syslog
