#include "server/syslog/receiver_context.h"

#include <algorithm>
#include <string>
#include <string_view>

#include "server/audit/audit_log.h"
#include "server/settings/options.h"
#include "storage/text/address_range.h"

namespace lignum::server::syslog {

bool ReceiverContext::admits(const HostPort& sender) const {
  const auto contains = [&sender](const AddressRange& range) {
    return range.contains(sender.host);
  };
  if (std::ranges::any_of(allowed, contains)) return true;
  note_refusal(sender, "the sender's address is not allowed; add it to syslog.allow");
  return false;
}

void ReceiverContext::note_refusal(const HostPort& sender, std::string_view reason) const {
  log.note({.address = sender.host + ":" + std::to_string(sender.port),
            .name = {},
            .protocol = kSyslogProtocol},
           {.action = "connect", .failure = reason, .refused = true});
}

std::string canonical_address(std::string_view address) {
  constexpr std::string_view kMapped = "::ffff:";
  if (address.starts_with(kMapped) && address.contains('.')) address.remove_prefix(kMapped.size());
  return std::string(address.substr(0, address.find('%')));
}

}  // namespace lignum::server::syslog
