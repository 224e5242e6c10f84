#include "server/kafka/topic_pattern.h"

#include <fmt/format.h>
#include <re2/re2.h>

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/routing/stream_route.h"
#include "net/wire/resource_budget.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/base/stream_validation.h"
#include "server/group/host/hosted_group.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/request_context.h"
#include "server/service/authorization.h"
#include "server/service/dispatch.h"
#include "server/service/quota.h"
#include "storage/query/query.h"
#include "storage/text/regex_limit.h"

namespace lignum::server::kafka {

namespace {

using MatchedStreams = Checked<std::vector<StreamId>>;

// The match of one name cannot be interrupted. With this many instructions it takes up to 4 ms.
constexpr int kTopicPatternInstructionsMax = 2000;
// The memory of the compiled pattern, including the states that it caches.
constexpr std::size_t kCompiledTopicPatternBytesMax = std::size_t{1} << 20;
// Reading the CPU clock is a system call, which costs more than a typical match.
constexpr std::size_t kNamesPerCheck = 32;

std::unexpected<KafkaError> pattern_too_large() {
  return kafka_error(Code::kInvalidRegularExpression,
                     "the subscription pattern is too large; subscribe to topics by name instead");
}

std::unexpected<KafkaError> pattern_postponed(std::string_view why) {
  return kafka_error(Code::kCoordinatorLoadInProgress,
                     fmt::format("the subscription pattern cannot be matched now: {}", why));
}

// One match of a pattern against a routing table. Used by one thread at a time.
class TopicPatternJob {
 public:
  TopicPatternJob(const Exchange& exchange, TopicPatternQuery query)
      : node_(exchange.broker().node),
        account_(account_name(exchange.router(), exchange.link().caller)),
        closed_(exchange.link().closed),
        query_(std::move(query)) {}

  [[nodiscard]] const std::string& account() const { return account_; }

  // Called on a search thread.
  [[nodiscard]] MatchedStreams run() const {
    // The quota is checked here and not before the wait for a slot, because the user's other jobs
    // may have used it up in between.
    if (charge_search_cpu(node_, account_, Duration::zero()) > Duration::zero()) {
      return pattern_postponed("this user has used up its --search-cpu on this node");
    }
    auto memory = node_.budgets.memory.try_acquire(
        {.name = account_, .direction = net::Account::Direction::kSearch},
        query::regex_parser_bytes(query_.pattern));
    if (!memory) return pattern_postponed(memory.error().message());
    // Most patterns need a fraction of this, and the number of slots bounds the total.
    memory->overdraw(kCompiledTopicPatternBytesMax);
    const Duration cpu_before = node_.thread_cpu_time();
    MatchedStreams streams = match(cpu_before + kTopicPatternCpuMax);
    charge_search_cpu(node_, account_, node_.thread_cpu_time() - cpu_before);
    return streams;
  }

 private:
  [[nodiscard]] MatchedStreams match(Duration cpu_deadline) const {
    if (!check_regex_repetitions(query_.pattern)) return pattern_too_large();
    RE2::Options options;
    options.set_log_errors(false);
    options.set_never_capture(true);
    options.set_max_mem(std::int64_t{kCompiledTopicPatternBytesMax});
    const RE2 pattern(query_.pattern, options);
    if (!pattern.ok()) {
      return kafka_error(Code::kInvalidRegularExpression,
                         "the subscription is not a valid RE2 pattern: " + pattern.error());
    }
    if (pattern.ProgramSize() > kTopicPatternInstructionsMax) return pattern_too_large();
    std::vector<StreamId> streams;
    std::size_t visited = 0;
    for (const net::StreamRoute* const stream : query_.table->streams()) {
      if (visited++ % kNamesPerCheck == 0) TRY(check_progress(cpu_deadline));
      if (!stream->is_deleted() && !is_internal_stream(stream->name) &&
          query_.readable(stream->name) && RE2::FullMatch(stream->name, pattern)) {
        streams.push_back(stream->id);
      }
    }
    return streams;
  }

  [[nodiscard]] Checked<void> check_progress(Duration cpu_deadline) const {
    if (closed_ && *closed_) return pattern_postponed("the connection is closed");
    if (node_.thread_cpu_time() <= cpu_deadline) return {};
    return kafka_error(Code::kInvalidRegularExpression,
                       fmt::format("the subscription pattern needs more than {} s of CPU time to "
                                   "match all topics; simplify it, or subscribe to topics by name",
                                   kTopicPatternCpuMax / kSecond));
  }

  const ServiceContext& node_;
  std::string account_;
  std::shared_ptr<const std::atomic<bool>> closed_;
  TopicPatternQuery query_;
};

void run_in_search_pool(Exchange& exchange, TopicPatternJob job, net::Grant slot,
                        MoveOnlyFunction<void(MatchedStreams)> then) {
  // If the pool refuses the work, it destroys `done`, which then reports no result.
  auto done = exchange.back<MatchedStreams>(
      [then = std::move(then)](std::optional<MatchedStreams> streams) mutable {
        then(std::move(streams).value_or(pattern_postponed("the node is overloaded")));
      });
  Work work = [job = std::move(job), slot = std::move(slot), done = std::move(done)]() mutable {
    MatchedStreams streams = job.run();
    slot = net::Grant();
    done(std::move(streams));
    return Result<void>();
  };
  // Connections have no Env, so this uses that of the metadata group, which every node has. An Env
  // accepts work only on its own reactor.
  Env& env = exchange.router().hosted_group(kMetaGroup)->env();
  env.post([&env, work = std::move(work)]() mutable {
    env.run(Pool::kSearch, std::move(work), [](const Result<void>& /*outcome*/) {});
  });
}

}  // namespace

Checked<void> check_topic_pattern_size(const std::string& pattern) {
  if (pattern.size() > kTopicPatternBytesMax) return pattern_too_large();
  return {};
}

void match_topic_pattern(Exchange& exchange, TopicPatternQuery query,
                         MoveOnlyFunction<void(MatchedStreams)> then) {
  TopicPatternJob job(exchange, std::move(query));
  const net::Account account{.name = job.account()};
  const auto slot = std::make_shared<std::optional<net::Grant>>();
  // The budget calls this when the slot is free, and destroys it if there is no wait or the wait is
  // cancelled. In each case the completion is delivered, after this function has returned.
  auto admitted = exchange.back<bool>(
      [&exchange, slot, job = std::move(job), then = std::move(then)](std::optional<bool>) mutable {
        std::optional<net::Grant> grant = std::exchange(*slot, std::nullopt);
        if (!grant) return then(pattern_postponed("the connection is closing"));
        run_in_search_pool(exchange, std::move(job), *std::move(grant), std::move(then));
      });
  auto grant = exchange.broker().node.budgets.searches.acquire(
      account, 1, [admitted = std::move(admitted)]() mutable { admitted(true); });
  // Every pool has capacity for at least one unit.
  CHECK(grant.has_value());
  *slot = *std::move(grant);
  exchange.on_stop_waiting([slot] { slot->reset(); });
}

}  // namespace lignum::server::kafka
