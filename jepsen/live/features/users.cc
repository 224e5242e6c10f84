// The feature "users" (docs/operating/access.md, audit.md). With it the cluster is secure, and
// every workload logs in as a user of its own. This file adds clients that must be refused, and
// changes that must appear in the audit log.

#include <fmt/format.h>

#include <chrono>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "jepsen/live/disk_and_network.h"
#include "jepsen/live/features/feature.h"
#include "jepsen/live/operator.h"
#include "jepsen/live/process.h"
#include "net/client/client.h"
#include "net/client/connection_string.h"
#include "raft/base/error.h"
#include "raft/base/random.h"

namespace lignum::jepsen::live {

namespace {

class UsersFeature final : public Feature {
 public:
  explicit UsersFeature(const FeatureContext& context)
      : context_(context), random_(context.work.seed, "users") {
    const Operator& admin = context.admin;
    const Intruder removed{.description = "a removed user",
                           .login = admin.add_user("removed", {"--admin"})};
    const std::string restricted = admin.add_user("restricted", {"--read", "x*", "--write", "x*"});
    ConnectionString forged = parse_connection_string(restricted).value();
    forged.user = "workload";
    admin.set_up({"users", "rm", "removed", "--yes"});
    intruders_ = {removed,
                  {.description = "a user without permission", .login = restricted},
                  {.description = "a client with another user's key",
                   .login = format_connection_string(forged)},
                  {.description = "a client without credentials", .login = ""}};
    // A node that a fault isolates before it knows of the removal may still accept the key.
    for (const std::string& endpoint : admin.endpoints()) {
      if (!eventually(cluster::kPatience, [&] { return is_refusal(read(removed, endpoint)); })) {
        give_up(fmt::format("{} does not refuse a removed user", endpoint));
      }
    }
  }

  void run_until(StopSignal& stop) override {
    for (std::uint64_t round = 0; stop.wait_for(kPause); ++round) {
      const auto& endpoints = context_.admin.endpoints();
      intrude(intruders_[round % intruders_.size()], endpoints[random_.below(endpoints.size())]);
      if (round % kRoundsPerChange == 0) add_and_remove(fmt::format("visitor-{}", round));
    }
  }

  Result<void> verify() override {
    for (const Intruder& intruder : intruders_) {
      for (const std::string& endpoint : context_.admin.endpoints()) intrude(intruder, endpoint);
    }
    cluster::RunResult events;
    std::string missing;
    const bool complete = eventually(cluster::kPatience, [&] {
      events = context_.admin.logctl({"audit", "kind=change", "outcome=done", "-o", "cat"});
      for (const std::string& change : changes_) {
        missing = change;
        if (!events.out.contains(change + "\n")) return false;
      }
      return events.exit_code == 0;
    });
    if (events.exit_code != 0) return fail(Errc::kUnavailable, "logctl audit: " + events.err);
    if (!complete) {
      context_.recorder.violate(fmt::format("users: the audit log lacks '{}'", missing));
    }
    const cluster::RunResult chain = context_.admin.logctl({"audit", "verify"});
    if (chain.exit_code != 0) {
      context_.recorder.violate("users: logctl audit verify: " + chain.out + chain.err);
    }
    return {};
  }

  [[nodiscard]] std::vector<Count> counts() const override {
    return {{.value = refused_, .what = "requests refused", .required = true},
            {.value = changes_.size(), .what = "audited changes", .required = true}};
  }

 private:
  struct Intruder {
    std::string_view description;
    std::string login;
  };
  static constexpr std::chrono::milliseconds kPause{500};
  static constexpr std::chrono::milliseconds kTimeout{1000};
  static constexpr std::uint64_t kRoundsPerChange = 8;

  static bool is_refusal(const Result<void>& outcome) {
    return !outcome && (outcome.error().code() == Errc::kPermissionDenied ||
                        outcome.error().code() == Errc::kUnauthenticated);
  }

  static Result<std::unique_ptr<Client>> connect(const Intruder& intruder,
                                                 const std::string& endpoint) {
    return Client::connect({.endpoints = {endpoint},
                            .login = intruder.login,
                            .insecure = true,
                            .name = "intruder",
                            .connect_timeout = kTimeout,
                            .request_timeout = kTimeout,
                            .append_deadline = kTimeout});
  }

  [[nodiscard]] Result<void> read(const Intruder& intruder, const std::string& endpoint) const {
    TRY_ASSIGN(client, connect(intruder, endpoint));
    // This fails without the permission, even before a record is requested.
    TRY(client->tail({.streams = {context_.work.stream.name},
                      .start = {.kind = TailStart::Kind::kLast, .count = 1}}));
    return {};
  }

  // If the outcome is unknown, the history checker would find the record.
  [[nodiscard]] Result<void> append(const Intruder& intruder, const std::string& endpoint) const {
    TRY_ASSIGN(client, connect(intruder, endpoint));
    TRY(client->append_wait(context_.work.stream.name, {.value = to_bytes("intruder")}));
    return {};
  }

  void intrude(const Intruder& intruder, const std::string& endpoint) {
    const bool reads = random_.chance(1, 2);
    const Result<void> outcome = reads ? read(intruder, endpoint) : append(intruder, endpoint);
    if (is_refusal(outcome)) ++refused_;
    if (!outcome) return;
    context_.recorder.violate(fmt::format("users: {} could {} through {}", intruder.description,
                                          reads ? "read" : "append", endpoint));
  }

  void add_and_remove(const std::string& name) {
    if (context_.admin.logctl({"--timeout", "3s", "users", "add", name}).exit_code == 0) {
      changes_.push_back("add user " + name);
    }
    if (context_.admin.logctl({"--timeout", "3s", "users", "rm", name, "--yes"}).exit_code == 0) {
      changes_.push_back("remove user " + name);
    }
  }

  const FeatureContext& context_;
  Random random_;
  std::vector<Intruder> intruders_;
  std::uint64_t refused_ = 0;
  // The audit messages of the acknowledged changes.
  std::vector<std::string> changes_;
};

}  // namespace

std::unique_ptr<Feature> make_users(const FeatureContext& context) {
  return std::make_unique<UsersFeature>(context);
}

}  // namespace lignum::jepsen::live
