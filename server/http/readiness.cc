#include "server/http/readiness.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <set>
#include <string>

#include "net/peer/fitness_report.h"
#include "net/proto/client.pb.h"
#include "net/proto/cluster.pb.h"
#include "raft/base/mutex.h"
#include "server/http/exchange.h"
#include "server/replica/node_fitness.h"

namespace lignum::server::http {

namespace {

constexpr const char* kUnconfirmedLine =
    "the metadata group has not confirmed this node's metadata\n";

std::string unfit_line(const NodeFitness& fitness) {
  if (fitness.stopping()) return "this node is stopping\n";
  const auto view = fitness.view();
  if (!view->started || view->own.reasons.empty()) return kUnconfirmedLine;
  return fmt::format("this node is unfit: {}\n", describe(view->own.reasons.front()));
}

bool can_complete_requests(const FitnessView& view) {
  return view.started && std::ranges::all_of(view.own.reasons, [](const net::UnfitReason& reason) {
           return reason.rank < kRankOut || reason.cause == net::Unfit::kStopping;
         });
}

Reply probe_reply(unsigned status, Readiness::Detail detail, const std::string& lines) {
  return {.status = status,
          .type = "text/plain",
          .body = (detail == Readiness::Detail::kNone ? "" : lines) +
                  (status == 200 ? "ready\n" : "not ready\n")};
}

Reply stale_probe_reply(Readiness::Detail detail) {
  return probe_reply(
      503, detail,
      fmt::format("the node has not reported its state for {} s\n", Readiness::kAgeMax.count()));
}

}  // namespace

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
  std::string pending = deps_.pending_catch_up();
  if (!pending.empty()) pending += "\n";
  if (deps_.fitness.rank() == kRankOut) {
    pending += unfit_line(deps_.fitness);
  } else if (!deps_.serves_users()) {
    pending += kUnconfirmedLine;
  }
  const MutexLock lock(mutex_);
  if (now >= expires_) return stale_probe_reply(detail);
  return probe_reply(failures_.empty() && pending.empty() ? 200 : 503, detail,
                     (detail == Detail::kAll ? all_ : failures_) + pending);
}

Reply Readiness::report_traffic(TrafficOptions options, Clock::time_point now) const {
  // A node with a hung thread may be unable to revise its verdict.
  if (const MutexLock lock(mutex_); now >= expires_) return stale_probe_reply(options.detail);
  if (!deps_.fitness.attracts_traffic()) {
    const bool drains = options.drain_404 && can_complete_requests(*deps_.fitness.view());
    return probe_reply(drains ? 404 : 503, options.detail, unfit_line(deps_.fitness));
  }
  const std::string pending = options.caught_up ? deps_.pending_catch_up() : "";
  return pending.empty() ? probe_reply(200, options.detail, "")
                         : probe_reply(503, options.detail, pending + "\n");
}

}  // namespace lignum::server::http
