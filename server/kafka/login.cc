// The login of Kafka clients: SASL with the mechanism PLAIN (RFC 4616), within TLS.

#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "net/wire/client_credentials.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/base/stream_validation.h"
#include "server/kafka/handlers.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/record_messages.h"
#include "server/kafka/request_context.h"
#include "server/service/authorization.h"

namespace lignum::server::kafka {

namespace {

constexpr const char* kPlain = "PLAIN";

// Parses the token: authorization identity, NUL, user, NUL, key. Returns null if it is malformed.
std::shared_ptr<const net::Login> login_in(std::string_view token) {
  const std::size_t first = token.find('\0');
  const std::size_t second = first == std::string_view::npos ? first : token.find('\0', first + 1);
  if (second == std::string_view::npos) return nullptr;
  const std::string_view user = token.substr(first + 1, second - first - 1);
  // The log and the reply repeat the name.
  if (!check_name("user", user) || (first > 0 && token.substr(0, first) != user)) return nullptr;
  return std::make_shared<const net::Login>(
      net::Login{.user = std::string(user), .key = net::hash_key(token.substr(second + 1))});
}

void end_login(Job<SaslAuthenticate>& job, const Caller& caller, const Result<void>& checked) {
  ConnectionState& link = job.link();
  const bool without_header = link.login == ConnectionState::Login::kAwaitsToken;
  // Every request is checked again, and by then the metadata group may have a leader.
  if (checked || checked.error().code() == Errc::kUnavailable) {
    link.caller = caller;
    link.login = ConnectionState::Login::kDone;
    job.broker().note(caller, {.action = "login", .changes = false});
    if (without_header) job.reply_with(Writer(0).frame());
    return;
  }
  const std::string& message = checked.error().message();
  job.broker().note(caller,
                    {.action = "login", .failure = message, .refused = true, .changes = false});
  job.response.error = Code::kSaslAuthenticationFailed;
  job.response.message = message;
  link.closing = true;
  // That version cannot report a reason.
  if (without_header) job.reply_with({});
}

}  // namespace

void serve(Job<SaslHandshake>& job) {
  ConnectionState& link = job.link();
  job.response.mechanisms = {kPlain};
  if (!link.caller.encrypted) {
    // So the client stops before it sends its key. It shows the list to its user.
    job.response.error = Code::kUnsupportedSaslMechanism;
    job.response.mechanisms = {"PLAIN_ONLY_WITH_SASL_SSL"};
    link.warn("login without encryption is not allowed; set security.protocol=SASL_SSL");
  } else if (link.login != ConnectionState::Login::kNone) {
    job.response.error = Code::kIllegalSaslState;
  } else if (job.request.mechanism != kPlain) {
    job.response.error = Code::kUnsupportedSaslMechanism;
  } else {
    link.login = job.header().version == 0 ? ConnectionState::Login::kAwaitsToken
                                           : ConnectionState::Login::kAwaitsRequest;
  }
}

void serve(Job<SaslAuthenticate>& job) {
  const ConnectionState& link = job.link();
  if (link.login != ConnectionState::Login::kAwaitsRequest &&
      link.login != ConnectionState::Login::kAwaitsToken) {
    job.response.error = Code::kIllegalSaslState;
    job.response.message =
        "SaslAuthenticate must follow SaslHandshake over TLS, and is allowed only once";
    return;
  }
  Caller caller = link.caller;
  caller.login = login_in(job.request.token.bytes);
  if (caller.login == nullptr) {
    return end_login(job, caller,
                     fail(Errc::kUnauthenticated, "the login requires a user name and key"));
  }
  authorize(job.router(), job.broker().node.access, caller, {.permission = Permission::kLogin},
            MonotonicTime(),
            job.back<Result<void>>([&job, caller](const std::optional<Result<void>>& checked) {
              end_login(job, caller, checked.value_or(fail(Errc::kUnavailable, {})));
            }));
}

}  // namespace lignum::server::kafka
