#include "server/process/access_log.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/admin/admin_types.h"
#include "net/client/logger/log_formatter.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "server/access/caller.h"
#include "server/base/env.h"
#include "server/process/logging.h"
#include "storage/text/utf8.h"

namespace lignum::server {

namespace {

// Together they keep a line below Logging::kTextBytesMax, even if every byte is escaped.
constexpr std::size_t kAccessUserBytesMax = 128;
constexpr std::size_t kAccessNameBytesMax = 320;
constexpr std::size_t kAccessDetailBytesMax = 512;

// Longer than the pause between the retries of common senders, and between scrapes.
constexpr Duration kRefusalsShownFor = 2 * kMinute;

// Truncates a value, and quotes it if it could be parsed as more than one word.
std::string value_of(std::string_view whole, std::size_t bytes_max = kAccessUserBytesMax) {
  std::string text(whole.substr(0, utf8_boundary(whole, bytes_max)));
  if (text.size() < whole.size()) text += "...";
  const bool plain = !text.empty() && std::ranges::all_of(text, [](unsigned char c) {
    return c > 0x20 && c < 0x7F && c != '"' && c != '\\' && c != '=';
  });
  if (plain) return text;
  std::string quoted;
  net::add_quoted(text, quoted);
  return quoted;
}

// `from` is an address with or without the port.
std::string access_line(const AccessLog::KeyOwner& who, const Caller& caller, std::string_view from,
                        const AccessLog::Event& event) {
  std::string line = "access user=" + value_of(who.user);
  if (who.key > 0) line += fmt::format(" key_number={}", who.key);
  if (caller.acts_for_others) line += " acts_for=" + value_of(caller.acts_for);
  line += fmt::format(" from={}", from);
  if (!caller.name.empty()) line += " client=" + value_of(caller.name);
  line += " action=" + value_of(event.action);
  if (!event.name.empty()) line += " name=" + value_of(event.name, kAccessNameBytesMax);
  if (event.failure.empty()) {
    line += " outcome=done";
    return event.detail.empty() ? line
                                : line + " detail=" + value_of(event.detail, kAccessDetailBytesMax);
  }
  return line + fmt::format(" outcome={} detail={}", event.refused ? "refused" : "failed",
                            value_of(event.failure, kAccessDetailBytesMax));
}

MonotonicTime access_time() {
  return MonotonicTime(
      std::chrono::duration_cast<Duration>(std::chrono::steady_clock::now().time_since_epoch()));
}

}  // namespace

AccessLog::KeyOwner AccessLog::owner_of(const Caller& caller) const {
  // The token takes precedence; a login is not verified in that case.
  if (caller.has_token) return {.user = Caller::kToken};
  return caller.login ? find_key_owner_(*caller.login) : KeyOwner{.user = Caller::kAnonymous};
}

void AccessLog::note(const Caller& caller, const Event& event) {
  note_at(access_time(), caller, event);
}

void AccessLog::note_ignored(const Caller& caller, std::string_view what, std::string_view name,
                             std::string_view advice) {
  // A limit of its own, so that these lines cannot displace refusals.
  constexpr std::size_t kIgnoredLinesMax = 20;
  const std::string line = fmt::format("ignored the {} {} of user {}: {}", what, value_of(name),
                                       value_of(owner_of(caller).user), advice);
  if (admit(access_time(), line, kIgnoredLinesMax)) logging_.write(Severity::kWarn, line);
}

void AccessLog::note_refusal(const Caller& caller, std::string_view action, const Error& error) {
  if (error.code() != Errc::kUnauthenticated && error.code() != Errc::kPermissionDenied) return;
  note(caller, {.action = action, .failure = error.message(), .refused = true});
}

void AccessLog::count_refused_write(const Caller& caller, std::string_view reason) {
  count_refusal("write", access_time(), caller, reason);
}

void AccessLog::count_refusal(std::string_view what, MonotonicTime now, const Caller& caller,
                              std::string_view reason) {
  std::string latest(reason.substr(0, kAccessDetailBytesMax));
  if (!caller.address.empty())
    latest = fmt::format("the last from user {} at {}: {}", value_of(owner_of(caller).user),
                         caller.address, latest);
  const MutexLock lock(mutex_);
  Refusals& run = refusals_[what];
  if (run.count == 0 || now - run.last >= kRefusalsShownFor) run = {.first = now, .latest = {}};
  ++run.count;
  run.last = now;
  run.latest = std::move(latest);
}

std::vector<NodeProblem> AccessLog::problems(std::optional<MonotonicTime> now) {
  const MonotonicTime time = now.value_or(access_time());
  const auto refusals = [this] {
    const MutexLock lock(mutex_);
    return refusals_;
  }();
  std::vector<NodeProblem> problems;
  for (const auto& [what, run] : refusals) {
    if (time - run.last >= kRefusalsShownFor) continue;
    problems.push_back(
        {.code = what == "write" ? "writes_refused" : "logins_refused",
         .text = fmt::format("it has refused {} {}{}", run.count, what, run.count == 1 ? "" : "s"),
         .detail = logging_.sanitized(run.latest),
         .duration = std::chrono::floor<std::chrono::milliseconds>(time - run.first)});
  }
  return problems;
}

void AccessLog::note_at(MonotonicTime now, const Caller& caller, const Event& event) {
  if (observer_) observer_(caller, event);
  // A native or Kafka writer whose key has expired never gets as far as an append.
  if (event.refused && (event.action == "append" || event.action == "login"))
    count_refusal(event.action == "login" ? "login" : "write", now, caller, event.failure);
  const KeyOwner who = owner_of(caller);
  const bool identified = caller.has_token || who.key > 0 || who.external;
  const bool audited = event.changes && !event.refused && (identified || event.failure.empty());
  const std::string_view address = caller.address;
  if (!audited || event.frequent) {
    // Strip the port, which differs for each connection.
    std::string key = access_line(who, caller, address.substr(0, address.rfind(':')), event);
    if (!admit(now, std::move(key), identified ? kUserLinesMax : kAnonymousLinesMax)) return;
  }
  const std::string line = access_line(who, caller, address, event);
  if (audited) return logging_.audit(line);
  logging_.write(event.refused ? Severity::kWarn : Severity::kInfo, line);
}

bool AccessLog::admit(MonotonicTime now, std::string key, std::size_t limit) {
  std::map<std::string, std::uint64_t, std::less<>> before;
  std::uint64_t dropped = 0;
  bool is_new = false;
  {
    const MutexLock lock(mutex_);
    if (now.time_since_epoch() / kMinute != minute_) {
      minute_ = now.time_since_epoch() / kMinute;
      before.swap(lines_);
      dropped = std::exchange(dropped_, 0);
      used_.clear();
    }
    const auto found = lines_.find(key);
    if (found != lines_.end()) {
      ++found->second;
    } else if (used_[limit] >= limit) {
      ++dropped_;
    } else {
      is_new = true;
      ++used_[limit];
      lines_.emplace(std::move(key), 0);
    }
  }
  for (const auto& [line, repeats] : before) {
    if (repeats > 0) logging_.write(Severity::kInfo, fmt::format("{} count={}", line, repeats));
  }
  if (dropped > 0) {
    logging_.write(
        Severity::kWarn,
        fmt::format("access: {} other lines were suppressed in the last minute", dropped));
  }
  return is_new;
}

}  // namespace lignum::server
