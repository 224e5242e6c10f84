#pragma once

// Assertions and fatal errors. CHECK stays enabled in release builds, so that a violated invariant
// stops the process before it can corrupt data.

#include <source_location>
#include <string_view>

namespace lignum {

// Writes `text`, which consists of complete lines. It must return promptly even if the output is
// not being read, because the process exits only afterwards. Called from any thread.
using FatalMessageWriter = void (*)(std::string_view text);

// The default writer blocks on stderr. That suits a command-line tool; a server installs a
// non-blocking writer.
void set_fatal_message_writer(FatalMessageWriter writer);

// Passes `text` to the current writer.
void write_fatal_message(std::string_view text);

// Prints "CHECK failed: <expression> at file:line (function)" to stderr and aborts.
[[noreturn]] void check_failed(std::string_view expression,
                               std::source_location where = std::source_location::current());

// Stops the process after a failed write or sync of live data. Prints `what` and the name of the
// runbook, and exits without running destructors. The process must not continue, because the page
// cache can no longer be trusted (docs/operating/disk-failure.md).
[[noreturn]] void stop_for_failed_disk(std::string_view what);

}  // namespace lignum

#ifdef LIGNUM_COVERAGE

namespace lignum {

// A function, not a branch at each CHECK: no passing run takes the failing side, so each would
// count as uncovered.
constexpr void check_holds(bool condition, std::string_view expression,
                           std::source_location where = std::source_location::current()) {
  if (!condition) check_failed(expression, where);
}

}  // namespace lignum

#define CHECK(condition) ::lignum::check_holds(static_cast<bool>(condition), #condition)
#else
#define CHECK(condition) ((condition) ? static_cast<void>(0) : ::lignum::check_failed(#condition))
#endif
