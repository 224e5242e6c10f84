#pragma once

// What the UDP receiver and the TCP sessions of the syslog input share.

#include <string>
#include <string_view>
#include <vector>

#include "raft/base/function.h"
#include "raft/base/time.h"
#include "server/process/access_log.h"
#include "server/settings/options.h"
#include "server/syslog/connection_table.h"
#include "server/syslog/counters.h"
#include "server/syslog/message_parser.h"
#include "server/syslog/message_queue.h"
#include "storage/text/address_range.h"

namespace lignum::server::syslog {

// Owned by SyslogService. Immutable; the objects that it refers to are thread-safe.
struct ReceiverContext {
  // The settings syslog.allow, syslog.stream and syslog.arrival_time.
  std::vector<AddressRange> allowed;
  std::string stream;
  bool arrival_time = false;
  CopyableFunction<WallTime()> now;
  ConnectionTable& connections;
  MessageQueue& queue;
  Counters& counters;
  AccessLog& log;

  // True if `sender`, whose host is an IP address, may send messages. Logs a refusal.
  [[nodiscard]] bool admits(const HostPort& sender) const;
  // Logs why a sender was refused, at most once a minute for each sender.
  void note_refusal(const HostPort& sender, std::string_view reason) const;
  // Returns the options for a message that arrives now.
  [[nodiscard]] ParseOptions parse_options(std::string_view sender) const {
    return {.now = now(), .sender = sender, .arrival_time = arrival_time};
  }
};

// Removes the zone of an IPv6 address, and the prefix of an IPv4-mapped one.
[[nodiscard]] std::string canonical_address(std::string_view address);

}  // namespace lignum::server::syslog
