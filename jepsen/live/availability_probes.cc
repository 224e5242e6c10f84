#include "jepsen/live/availability_probes.h"

#include <fmt/format.h>
#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/value.hpp>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "jepsen/check/availability_checker.h"
#include "jepsen/check/history.h"
#include "jepsen/live/disk_and_network.h"
#include "jepsen/live/fault.h"
#include "jepsen/live/live_cluster.h"
#include "jepsen/live/operator.h"
#include "jepsen/live/process.h"
#include "jepsen/live/recorder.h"
#include "jepsen/live/timeline.h"
#include "jepsen/live/workload.h"
#include "net/client/client.h"
#include "net/client/connection_string.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/process/outbound_http.h"
#include "storage/text/address_range.h"

namespace lignum::jepsen::live {

namespace {

// One for each group, so that the probes depend on every leader.
constexpr std::uint32_t kProbedShards = 8;
constexpr std::chrono::milliseconds kProbePause{200};
constexpr std::chrono::milliseconds kProbeTimeout{to_millis(kAttemptTimeMax)};
constexpr std::chrono::milliseconds kHealthCheckPause{500};
constexpr std::chrono::milliseconds kHealthCheckTimeout{2000};

std::string url_of(std::uint32_t node, std::string_view path) {
  return fmt::format("https://{}:7402{}", Network::address(node), path);
}

// Small records would fit into the preallocated segments for as long as a disk is full.
std::size_t probe_bytes(const LiveCluster& live_cluster) {
  for (std::uint32_t node = 1; node <= live_cluster.size(); ++node) {
    if (std::filesystem::space(live_cluster.node(node).data()).available < 64 << 20)
      return 512 << 10;
  }
  return 1;
}

Result<void> append_probe(Client& client, std::uint32_t number, std::size_t bytes = 1) {
  TRY(client.append_wait("probed", {.value = to_bytes(std::string(bytes, 'x')),
                                    .shard = ShardNumber(number % kProbedShards)}));
  return {};
}

}  // namespace

AvailabilityProbes::AvailabilityProbes(const LiveCluster& live_cluster, const Operator& admin,
                                       const Recorder& recorder, Workload& workload)
    : admin_(admin),
      recorder_(recorder),
      workload_(workload),
      login_(admin.add_user("probe", {"--write", "probed", "--read", "probed"})),
      http_{.allowed = AddressRange::parse_list(Network::address(0) + "/24").value(),
            .ca_file = live_cluster.token_file().replace_filename("ca.pem")} {
  cluster::write_file(http_.ca_file, admin.set_up({"cluster", "certificate"}) + "\n");
  static_cast<void>(admin.create_stream("probed", kProbedShards));
  add_probe({.name = "producer"},
            [&live_cluster, client = std::shared_ptr(admin.connect(login_))](std::uint32_t number) {
              return append_probe(*client, number, probe_bytes(live_cluster));
            });
  // It must also find a node, log in, and get a producer ID from group 0.
  add_probe({.name = "new producer"},
            [this](std::uint32_t number) { return append_probe(*admin_.connect(login_), number); });
  const std::chrono::nanoseconds begun = std::chrono::system_clock::now().time_since_epoch();
  for (std::uint32_t node = 1; node <= live_cluster.size(); ++node) {
    add_health_check(node);
    // The content of a push selects its shard.
    add_probe({.name = fmt::format("shipper to node {}", node), .node = node},
              [this, node, begun](std::uint32_t number) {
                return send(node, "/loki/api/v1/push",
                            fmt::format(R"({{"streams":[{{"stream":{{"app":"probed"}},)"
                                        R"("values":[["{}","{} {}"]]}}]}})",
                                        begun.count(), node, number));
              });
  }
  add_probe({.name = "balanced append"}, [this](std::uint32_t /*number*/) -> Result<void> {
    TRY_ASSIGN(node, next_backend());
    return send(node, "/v1/streams/probed/records", R"({"message":"probe"})");
  });
  add_probe({.name = "balanced count"}, [this](std::uint32_t /*number*/) -> Result<void> {
    TRY_ASSIGN(node, next_backend());
    return send(node, "/v1/streams/probed/counts?since=5s", std::nullopt);
  });
}

void AvailabilityProbes::add_probe(ProbeHistory probe, Operation operation) {
  const MutexLock adding(mutex_);
  probes_.push_back(std::move(probe));
  workload_.add(
      [this, index = probes_.size() - 1, operation = std::move(operation)](StopSignal& stop) {
        for (std::uint32_t number = 0; stop.wait_for(kProbePause);) {
          {
            // The attempt is recorded first, because it may not return before it is judged.
            const MutexLock lock(mutex_);
            probes_[index].attempts.push_back({.invoked = recorder_.now()});
          }
          const Result<void> outcome = operation(number);
          if (outcome) ++number;
          const MutexLock lock(mutex_);
          ProbeHistory::Attempt& attempt = probes_[index].attempts.back();
          attempt.returned = recorder_.now();
          attempt.error = outcome ? "" : outcome.error().describe();
        }
      });
}

void AvailabilityProbes::add_health_check(std::uint32_t node) {
  workload_.add([this, node](StopSignal& stop) {
    do {
      const auto reply = server::send_outbound(
          http_, {.url = url_of(node, "/trafficz"), .timeout = kHealthCheckTimeout});
      const MutexLock lock(mutex_);
      backends_.erase(node);
      if (reply && reply->status / 100 != 5) backends_.insert(node);
    } while (stop.wait_for(kHealthCheckPause));
  });
}

Result<std::uint32_t> AvailabilityProbes::next_backend() {
  const MutexLock lock(mutex_);
  if (backends_.empty()) return fail(Errc::kUnavailable, "/trafficz fails on every node");
  const auto next = backends_.upper_bound(last_backend_);
  return last_backend_ = next == backends_.end() ? *backends_.begin() : *next;
}

Result<void> AvailabilityProbes::send(std::uint32_t node, std::string_view path,
                                      std::optional<std::string> body) const {
  TRY_ASSIGN(login, parse_connection_string(login_));
  const server::OutboundRequest request{
      .url = url_of(node, path),
      .headers = {"Authorization: Bearer " + login.key, "Content-Type: application/json"},
      .body = std::move(body),
      .timeout = kProbeTimeout,
      .response_bytes_max = 64 << 10};
  TRY_ASSIGN(reply, server::send_outbound(http_, request));
  if (reply.status / 100 == 2) return {};
  return fail(Errc::kUnavailable, fmt::format("node {} answers {} {}", node, reply.status,
                                              reply.body.substr(0, reply.body.find('\n'))));
}

// One problem must name exactly the culprits, so that a list that blames every node does not pass.
Result<void> AvailabilityProbes::check_status(const Nodes& culprits) const {
  const Moment asked = recorder_.now();
  const cluster::RunResult status = admin_.logctl({"cluster", "status", "-o", "json"});
  if (const Duration took(recorder_.now() - asked); took > kAttemptTimeMax)
    return fail(Errc::kTimeout, fmt::format("the status takes {} ms", to_millis(took)));
  std::error_code error;
  const boost::json::value json = boost::json::parse(status.out, error);
  const boost::json::value* const problems = json.find_pointer("/problems", error);
  if (problems == nullptr) return fail(Errc::kNotFound, "the status has no list of problems");
  std::vector<boost::json::value> hosts;
  for (const std::uint32_t node : culprits) hosts.emplace_back(admin_.endpoints().at(node - 1));
  for (const boost::json::value& problem : problems->as_array()) {
    const boost::json::value* const named = problem.find_pointer("/hosts", error);
    if (named != nullptr && std::ranges::is_permutation(named->as_array(), hosts)) return {};
  }
  return fail(Errc::kNotFound,
              "the status does not name the culprit: " + boost::json::serialize(*problems));
}

AvailabilityReport AvailabilityProbes::judge(const FaultKind& kind, const Nodes& nodes, double from,
                                             const std::vector<LeaderSpan>& leaders) {
  const auto moment = [](double seconds) { return static_cast<Moment>(seconds * 1e6); };
  const SteadyFault fault{.name = std::string(kind.name),
                          .from = moment(from),
                          .to = recorder_.now(),
                          .disabled = kind.steady == FaultKind::Steady::kDegrades ? Nodes() : nodes,
                          .planned = kind.steady == FaultKind::Steady::kPlanned,
                          .flaps = kind.flaps};
  LeaderMoves moves;
  for (const LeaderSpan& span : leaders) moves[span.group].push_back(moment(span.from));
  const Result<void> named = fault.planned ? Result<void>() : check_status(nodes);
  const MutexLock lock(mutex_);
  AvailabilityReport report = check_availability(fault, probes_, moves);
  if (!named)
    report.violations.push_back(fmt::format("status: {}: {}", kind.name, named.error().message()));
  return report;
}

}  // namespace lignum::jepsen::live
