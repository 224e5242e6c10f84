#include "net/query/match_guard.h"

#include <fmt/format.h>
#include <re2/re2.h>

#include <cstddef>
#include <cstdint>
#include <exception>
#include <functional>
#include <optional>
#include <string_view>
#include <utility>

#include "raft/base/check.h"
#include "raft/base/error.h"

namespace lignum::query {

namespace {

// RE2's hooks have no argument for the caller's state.
struct GuardedThread {
  MatchGuard* guard = nullptr;
  // True during a match that the hooks may abandon.
  bool in_long_match = false;
};

GuardedThread& guarded_thread() {
  thread_local GuardedThread state;
  return state;
}

// RE2 has no way to cancel a match, so its hooks throw this. RE2 calls them at points where its
// state is consistent, and holds its locks and buffers by RAII.
struct AbandonedMatch : std::exception {};

// The DFA is slow only while it builds states, and then it fills its cache again and again.
void on_dfa_cache_reset(const re2::hooks::DFAStateCacheReset& /*reset*/) {
  const GuardedThread& thread = guarded_thread();
  if (thread.in_long_match && !thread.guard->poll()) throw AbandonedMatch();
}

// RE2 is about to start the NFA.
void on_dfa_failure(const re2::hooks::DFASearchFailure& /*failure*/) {
  if (guarded_thread().in_long_match) throw AbandonedMatch();
}

std::uint64_t nfa_steps(const re2::RE2& pattern, std::size_t text_bytes) {
  return static_cast<std::uint64_t>(pattern.ProgramSize()) * (text_bytes + 1);
}

// Returns nothing if the guard has failed, or if only the NFA could tell and would take too long.
std::optional<bool> try_regex(const re2::RE2& pattern, std::string_view text, RegexScope scope) {
  const auto match = [&] {
    const auto anchor =
        scope == RegexScope::kWholeText ? re2::RE2::ANCHOR_BOTH : re2::RE2::UNANCHORED;
    return pattern.Match({text.data(), text.size()}, 0, text.size(), anchor, nullptr, 0);
  };
  GuardedThread& thread = guarded_thread();
  if (thread.guard == nullptr) return match();
  const std::uint64_t steps = nfa_steps(pattern, text.size());
  if (!thread.guard->add_work(steps)) return std::nullopt;
  if (steps <= MatchGuard::kNfaStepsMax) return match();
  // A pattern that ends with $ runs backwards. Without that program RE2 starts the NFA at once.
  if (pattern.pattern().contains('$') || pattern.pattern().contains("\\z")) {
    if (pattern.ReverseProgramSize() < 0) return std::nullopt;
  }
  thread.in_long_match = true;
  std::optional<bool> found;
  try {
    found = match();
  } catch (const AbandonedMatch&) {
    found.reset();
  }
  thread.in_long_match = false;
  return found;
}

}  // namespace

MatchGuard::MatchGuard(std::function<Result<void>()> check) : check_(std::move(check)) {
  [[maybe_unused]] static const bool kHooked = [] {
    re2::hooks::SetDFAStateCacheResetHook(on_dfa_cache_reset);
    re2::hooks::SetDFASearchFailureHook(on_dfa_failure);
    return true;
  }();
  CHECK(guarded_thread().guard == nullptr);
  guarded_thread().guard = this;
}

MatchGuard::~MatchGuard() { guarded_thread() = {}; }

const Result<void>& MatchGuard::poll() {
  check_at_ = work_ + kWorkPerCheck;
  if (status_) status_ = check_();
  return status_;
}

bool MatchGuard::add_work(std::uint64_t work) {
  work_ += work;
  return (work_ < check_at_ ? status_ : poll()).has_value();
}

bool MatchGuard::reject(const re2::RE2& pattern, std::size_t text_bytes) {
  if (!status_) return false;
  status_ =
      fail(Errc::kInvalidArgument,
           fmt::format("a regular expression is too expensive for a text of {} bytes (its "
                       "limit is {} bytes); simplify it, for example with shorter repetitions",
                       text_bytes, kNfaStepsMax / nfa_steps(pattern, 0) - 1));
  return false;
}

bool may_continue(std::uint64_t bytes) {
  // What a call costs even for an empty text.
  constexpr std::uint64_t kCallWork = 16;
  MatchGuard* const guard = guarded_thread().guard;
  return guard == nullptr || guard->add_work(kCallWork + bytes);
}

bool regex_matches(const re2::RE2& pattern, std::string_view text, RegexScope scope) {
  const std::optional<bool> found = try_regex(pattern, text, scope);
  return found ? *found : guarded_thread().guard->reject(pattern, text.size());
}

bool regex_may_match(const re2::RE2& pattern, std::string_view text) {
  return try_regex(pattern, text, RegexScope::kAnywhere).value_or(true);
}

bool may_capture(const re2::RE2& pattern, std::size_t text_bytes) {
  MatchGuard* const guard = guarded_thread().guard;
  if (guard == nullptr) return true;
  const std::uint64_t steps = nfa_steps(pattern, text_bytes);
  return steps <= MatchGuard::kNfaStepsMax ? guard->add_work(steps)
                                           : guard->reject(pattern, text_bytes);
}

}  // namespace lignum::query
