#include "raft/base/error.h"

#include <array>
#include <cstddef>
#include <expected>
#include <string>
#include <string_view>
#include <utility>

namespace lignum {

namespace {

constexpr std::array<std::string_view, 33> kNames = {"none",
                                                     "invalid-argument",
                                                     "not-found",
                                                     "already-exists",
                                                     "too-large",
                                                     "offset-out-of-range",
                                                     "trimmed",
                                                     "offset-mismatch",
                                                     "out-of-sequence",
                                                     "unknown-producer",
                                                     "producer-fenced",
                                                     "not-leader",
                                                     "unavailable",
                                                     "timeout",
                                                     "overloaded",
                                                     "no-space",
                                                     "corrupt",
                                                     "io",
                                                     "unsupported",
                                                     "shutting-down",
                                                     "unknown-outcome",
                                                     "protocol",
                                                     "locked",
                                                     "permission-denied",
                                                     "canceled",
                                                     "clock-skew",
                                                     "internal",
                                                     "halted",
                                                     "too-many-files",
                                                     "history-diverged",
                                                     "unauthenticated",
                                                     "unsupported-media-type",
                                                     "conflict"};

}  // namespace

std::string_view errc_name(Errc code) {
  const auto number = static_cast<std::size_t>(code);
  return number < kNames.size() ? kNames.at(number) : std::string_view("unknown-code");
}

Error::Error(Errc code, std::string message) : code_(code), message_(std::move(message)) {}
Error::Error(const Error& other) = default;
Error::Error(Error&& other) noexcept = default;
Error& Error::operator=(const Error& other) = default;
Error& Error::operator=(Error&& other) noexcept = default;
Error::~Error() = default;

std::unexpected<Error> fail(Errc code, std::string message) {
  return std::unexpected<Error>(std::in_place, code, std::move(message));
}

bool Error::may_retry() const {
  return code_ == Errc::kNotLeader || code_ == Errc::kUnavailable || code_ == Errc::kTimeout ||
         code_ == Errc::kOverloaded || code_ == Errc::kNoSpace || code_ == Errc::kShuttingDown ||
         code_ == Errc::kSkew || code_ == Errc::kTooManyFiles;
}

std::string Error::describe() const { return std::string(errc_name(code_)) + ": " + message_; }

}  // namespace lignum
