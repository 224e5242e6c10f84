#include "server/http/readiness.h"

#include <fmt/format.h>

#include <cstdint>
#include <set>
#include <string>
#include <utility>

#include "net/proto/client.pb.h"
#include "net/proto/cluster.pb.h"
#include "raft/base/mutex.h"
#include "server/http/exchange.h"

namespace lignum::server::http {

void Readiness::update(const wire::RoutingReply& routing, const wire::StatReply& stat,
                       Clock::time_point requested) {
  std::set<std::uint32_t> led;
  for (const wire::GroupRoute& route : routing.groups()) {
    if (route.has_leader()) led.insert(route.group());
  }
  if (routing.has_meta_leader()) led.insert(0);
  const MutexLock lock(mutex_);
  all_.clear();
  failures_.clear();
  for (const wire::GroupStatus& group : stat.groups()) {
    std::string state = "ok";
    if (!group.corruption().empty()) {
      state = "corrupt: " + group.corruption();
    } else if (!led.contains(group.group())) {
      state = "has no leader";
    } else if (!group.error().empty()) {
      state = group.error();
    }
    const std::string line = fmt::format("group {}: {}\n", group.group(), state);
    all_ += line;
    if (state != "ok") failures_ += line;
  }
  expires_ = requested + kAgeMax;
}

Reply Readiness::report(Detail detail, Clock::time_point now) const {
  const std::string pending = pending_catch_up_();
  const MutexLock lock(mutex_);
  const bool stale = now >= expires_;
  const bool ready = !stale && failures_.empty() && pending.empty();
  std::string text;
  if (detail != Detail::kNone && stale) {
    text = fmt::format("the node has not reported its state for {} s\n", kAgeMax.count());
  } else if (detail != Detail::kNone) {
    text = detail == Detail::kAll ? all_ : failures_;
    if (!pending.empty()) text += pending + "\n";
  }
  text += ready ? "ready\n" : "not ready\n";
  return {.status = ready ? 200U : 503U, .type = "text/plain", .body = std::move(text)};
}

}  // namespace lignum::server::http
