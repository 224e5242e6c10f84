#include "storage/query/match_cancellation.h"

#include <fmt/format.h>
#include <re2/re2.h>

#include <cstddef>
#include <cstdint>
#include <string_view>
#include <utility>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/yield_point.h"

namespace lignum::query {

namespace {

MatchGuard*& thread_guard() {
  thread_local MatchGuard* guard = nullptr;
  return guard;
}

std::uint64_t nfa_steps(const re2::RE2& pattern, std::size_t text_bytes) {
  return static_cast<std::uint64_t>(pattern.ProgramSize()) * (text_bytes + 1);
}

// Reports a match that takes `steps_per_byte` at worst. Returns false if it must not run.
bool admit_match(std::uint64_t steps_per_byte, std::size_t text_bytes) {
  MatchGuard* const guard = thread_guard();
  if (guard == nullptr) return true;
  const std::uint64_t steps = steps_per_byte * (text_bytes + 1);
  return steps <= MatchGuard::kNfaStepsMax ? guard->add_work(steps)
                                           : guard->reject(steps_per_byte, text_bytes);
}

bool run_regex(const re2::RE2& pattern, std::string_view text, RegexScope scope) {
  const auto anchor =
      scope == RegexScope::kWholeText ? re2::RE2::ANCHOR_BOTH : re2::RE2::UNANCHORED;
  return pattern.Match({text.data(), text.size()}, 0, text.size(), anchor, nullptr, 0);
}

}  // namespace

MatchGuard::MatchGuard(CopyableFunction<Result<void>()> check) : check_(std::move(check)) {
  CHECK(thread_guard() == nullptr);
  thread_guard() = this;
}

MatchGuard::~MatchGuard() { thread_guard() = nullptr; }

MatchGuard::Suspension::Suspension() : guard_(std::exchange(thread_guard(), nullptr)) {}

MatchGuard::Suspension::~Suspension() { thread_guard() = guard_; }

const Result<void>& MatchGuard::poll() {
  check_at_ = work_ + kWorkPerCheck;
  if (status_) status_ = check_();
  return status_;
}

bool MatchGuard::add_work(std::uint64_t work) {
  yield_point(work);
  work_ += work;
  return (work_ < check_at_ ? status_ : poll()).has_value();
}

bool MatchGuard::reject(std::uint64_t steps_per_byte, std::size_t text_bytes) {
  if (!status_) return false;
  status_ =
      fail(Errc::kInvalidArgument,
           fmt::format("a regular expression is too expensive for a text of {} bytes (its "
                       "limit is {} bytes); simplify it, for example with shorter repetitions",
                       text_bytes, kNfaStepsMax / steps_per_byte - 1));
  return false;
}

bool may_continue(std::uint64_t bytes) {
  // What a call costs even for an empty text.
  constexpr std::uint64_t kCallWork = 16;
  MatchGuard* const guard = thread_guard();
  return guard == nullptr || guard->add_work(kCallWork + bytes);
}

bool regex_matches(const re2::RE2& pattern, std::string_view text, RegexScope scope) {
  return admit_match(nfa_steps(pattern, 0), text.size()) && run_regex(pattern, text, scope);
}

bool regex_may_match(const re2::RE2& pattern, std::string_view text) {
  // The caller can check the records one by one instead, and be interrupted between them.
  constexpr std::uint64_t kStepsMax = MatchGuard::kNfaStepsMax / 8;
  if (thread_guard() != nullptr && nfa_steps(pattern, text.size()) > kStepsMax) return true;
  return !admit_match(nfa_steps(pattern, 0), text.size()) ||
         run_regex(pattern, text, RegexScope::kAnywhere);
}

bool may_capture(const re2::RE2& pattern, std::size_t text_bytes) {
  // The NFA copies the positions of all groups at each parenthesis. Up to this many are in the
  // price of a step.
  constexpr int kGroupsPerStep = 64;
  const int factor = 1 + (pattern.NumberOfCapturingGroups() - 1) / kGroupsPerStep;
  return admit_match(nfa_steps(pattern, 0) * static_cast<std::uint64_t>(factor), text_bytes);
}

}  // namespace lignum::query
