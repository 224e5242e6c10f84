#include "server/process/access_log.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <utility>

#include "net/logger/log_text.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "server/access/caller.h"
#include "server/base/ports.h"
#include "server/process/logging.h"

namespace lignum::server {

namespace {

// Quoted where it could be taken for more than one word.
std::string value_of(std::string_view text) {
  const bool plain = !text.empty() && std::ranges::all_of(text, [](unsigned char c) {
    return c > 0x20 && c < 0x7F && c != '"' && c != '\\' && c != '=';
  });
  if (plain) return std::string(text);
  std::string quoted;
  net::add_quoted(text, quoted);
  return quoted;
}

}  // namespace

std::string AccessLog::line_of(const Caller& caller, std::string_view from,
                               const Event& event) const {
  Holder who{.user = caller.has_token ? "token" : "nobody"};
  if (caller.login) who = find_holder_(*caller.login);
  std::string line = "access user=" + value_of(who.user);
  if (who.key > 0) line += fmt::format(" key={}", who.key);
  line += fmt::format(" from={}", from);
  if (!caller.name.empty()) line += " client=" + value_of(caller.name);
  line += " action=" + value_of(event.action);
  if (!event.name.empty()) line += " name=" + value_of(event.name);
  if (event.failure.empty()) return line + " outcome=done";
  return line + fmt::format(" outcome={} reason={}", event.refused ? "refused" : "failed",
                            value_of(event.failure));
}

void AccessLog::note(const Caller& caller, const Event& event) {
  note_at(std::chrono::duration_cast<std::chrono::microseconds>(
              std::chrono::steady_clock::now().time_since_epoch())
              .count(),
          caller, event);
}

void AccessLog::note_refusal(const Caller& caller, std::string_view action, const Error& error) {
  if (error.code() != Errc::kUnauthenticated && error.code() != Errc::kPermissionDenied) return;
  note(caller, {.action = action, .failure = error.message(), .refused = true});
}

void AccessLog::note_at(std::int64_t now_us, const Caller& caller, const Event& event) {
  if (event.changes && !event.refused) {
    return logging_.write(Severity::kInfo, line_of(caller, caller.address, event));
  }
  // Each connection has a port of its own.
  const std::string_view address = caller.address;
  std::string key = line_of(caller, address.substr(0, address.rfind(':')), event);
  std::map<std::string, std::uint64_t, std::less<>> before;
  std::uint64_t dropped = 0;
  bool is_new = false;
  {
    const MutexLock lock(mutex_);
    if (now_us / kMinuteUs != minute_) {
      minute_ = now_us / kMinuteUs;
      before.swap(lines_);
      dropped = std::exchange(dropped_, 0);
      refusals_ = logins_ = 0;
    }
    const auto found = lines_.find(key);
    if (found != lines_.end()) {
      ++found->second;
    } else if (event.refused ? refusals_ >= kRefusalsMax : logins_ >= kLoginsMax) {
      ++dropped_;
    } else {
      is_new = true;
      ++(event.refused ? refusals_ : logins_);
      lines_.emplace(std::move(key), 0);
    }
  }
  for (const auto& [line, repeats] : before) {
    if (repeats > 0) logging_.write(Severity::kInfo, fmt::format("{} count={}", line, repeats));
  }
  if (dropped > 0) {
    logging_.write(Severity::kWarn,
                   fmt::format("access: {} other lines of the last minute were left out", dropped));
  }
  if (!is_new) return;
  logging_.write(event.refused ? Severity::kWarn : Severity::kInfo,
                 line_of(caller, address, event));
}

}  // namespace lignum::server
