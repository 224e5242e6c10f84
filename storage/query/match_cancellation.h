#pragma once

// Bounds the time that a node spends on a caller's query without checking for cancellation.
//
// A node evaluates queries of callers that it does not trust, and one record can take minutes. So
// the matcher reports its work to the MatchGuard of its thread, which regularly checks with its
// owner whether to continue. Once the guard has failed, all matching on that thread returns at once
// with an arbitrary result, and the owner must discard what was computed under the guard.
//
// A thread without a guard, as in logctl, is never interrupted.

#include <cstddef>
#include <cstdint>
#include <string_view>

#include "raft/base/error.h"
#include "raft/base/function.h"

namespace re2 {
class RE2;
}

namespace lignum::query {

// Guards the thread that creates it, until that thread destroys it. Guards do not nest (CHECKed).
class MatchGuard {
 public:
  // Work is counted in bytes examined. The check runs after this much, which takes a few
  // milliseconds.
  static constexpr std::uint64_t kWorkPerCheck = std::uint64_t{1} << 22;
  // A match of RE2 cannot be interrupted. At worst it takes one step for each instruction of the
  // pattern and each byte of the text. This many take about four seconds.
  static constexpr std::uint64_t kNfaStepsMax = std::uint64_t{1} << 29;

  // Removes the thread's guard, if it has one, for its lifetime. For matching whose cost is bounded
  // in another way, and whose result cannot be discarded.
  class Suspension {
   public:
    Suspension();
    ~Suspension();
    Suspension(const Suspension&) = delete;
    Suspension& operator=(const Suspension&) = delete;

   private:
    MatchGuard* const guard_;
  };

  // `check` returns an error to stop the matching. It must not evaluate a query itself.
  explicit MatchGuard(CopyableFunction<Result<void>()> check);
  ~MatchGuard();
  MatchGuard(const MatchGuard&) = delete;
  MatchGuard& operator=(const MatchGuard&) = delete;

  // The first error of the check, or kInvalidArgument if a pattern would have exceeded
  // kNfaStepsMax.
  [[nodiscard]] const Result<void>& status() const { return status_; }
  // Runs the check now, unless the guard has failed, and returns status().
  [[nodiscard]] const Result<void>& poll();
  // All work that was reported so far.
  [[nodiscard]] std::uint64_t work() const { return work_; }

  // Used by the free functions below. add_work() counts work, runs the check when it is due, and
  // returns false if the guard has failed. reject() fails the guard because a pattern is too
  // expensive for a text of this size, and returns false.
  bool add_work(std::uint64_t work);
  bool reject(std::uint64_t steps_per_byte, std::size_t text_bytes);

 private:
  const CopyableFunction<Result<void>()> check_;
  Result<void> status_;
  std::uint64_t work_ = 0;
  std::uint64_t check_at_ = kWorkPerCheck;
};

// Reports that about `bytes` will be examined. Returns false if the caller should stop instead.
[[nodiscard]] bool may_continue(std::uint64_t bytes);

enum class RegexScope : std::uint8_t { kAnywhere, kWholeText };

// True if the pattern matches. Fails the guard if that cannot be decided within kNfaStepsMax.
[[nodiscard]] bool regex_matches(const re2::RE2& pattern, std::string_view text, RegexScope scope);
// False if the pattern certainly matches nowhere. Returns true if that is too expensive to decide.
[[nodiscard]] bool regex_may_match(const re2::RE2& pattern, std::string_view text);
// Call it before RE2::Match() with capturing groups, which may always need the NFA. Returns false,
// and fails the guard, if that could exceed kNfaStepsMax. Each step counts once per 64 groups.
[[nodiscard]] bool may_capture(const re2::RE2& pattern, std::size_t text_bytes);

}  // namespace lignum::query
