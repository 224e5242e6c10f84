#pragma once

// Keeps an agent's copy of its stream's ingest rules (docs/guides/ingest-rules.md) current. The
// agent sends native batches, which nodes never change, so it runs the rules itself.

#include <chrono>
#include <future>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "net/ingest/ingest_rules.h"
#include "net/ingest/rule_runner.h"
#include "raft/base/error.h"
#include "raft/base/function.h"

namespace lignum::cli {

// Used by the agent's thread.
class AgentRules {
 public:
  using Clock = std::chrono::steady_clock;
  using Definitions = std::vector<ingest::IngestRule>;
  static constexpr std::chrono::seconds kFetchEvery{30};

  struct Deps {
    std::string stream;
    // Returns the stream's rules. poll() calls it on another thread.
    CopyableFunction<Result<Definitions>()> fetch;
    // Called before any rule is used. An error makes the rules unusable.
    CopyableFunction<Result<void>()> prepare;
    CopyableFunction<void(std::string_view)> tell;
  };
  explicit AgentRules(Deps deps);

  // For InputOptions::rules. The address stays the same when the rules change.
  [[nodiscard]] ingest::RuleRunner* runner() { return &runner_; }

  // Fetches the rules now. Fails with the error of the request, or with status().
  [[nodiscard]] Result<void> load(Clock::time_point now);
  // Starts a request if one is due, or adopts its result. Never blocks. If the request fails, the
  // previous rules remain in use, so that shipping does not depend on the metadata group.
  void poll(Clock::time_point now);
  // Waits until Deps::fetch has returned.
  void wait() const;

  // An error if the stream has rules that the runner does not have. No input may be read then.
  [[nodiscard]] const Result<void>& status() const { return status_; }
  // Prints what each rule has done since it was loaded.
  void tell_counts();

 private:
  [[nodiscard]] Result<void> adopt(Definitions definitions);

  const Deps deps_;
  Definitions definitions_;
  ingest::RuleRunner runner_;
  Result<void> status_;
  Clock::time_point fetch_at_;
  Clock::time_point fetched_at_;
  Clock::time_point counts_at_;
  bool told_stale_ = false;
  // Its destructor waits, so it must follow deps_.
  std::future<Result<Definitions>> request_;
};

// Asks the cluster for the rules of a stream. A cluster below feature level 2 has none.
[[nodiscard]] Result<AgentRules::Definitions> fetch_ingest_rules(Client& client,
                                                                 std::string_view stream);

}  // namespace lignum::cli
