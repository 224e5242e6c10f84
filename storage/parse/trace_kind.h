#pragma once

// Finds stack traces in the text of a record. Runtimes report a crash without a level, so the trace
// is the only evidence of an error. Pure and thread-safe.

#include <cstdint>
#include <string_view>

namespace lignum::storage {

enum class TraceKind : std::uint8_t {
  kNone,
  kCaught,    // the program may have logged the trace on purpose, at any level
  kUncaught,  // a runtime reports the end of a process, thread or handler
};

// Classifies `text`, which must have no color codes, in linear time. The line with which a runtime
// begins its report is sufficient, because many senders do not join lines.
[[nodiscard]] TraceKind trace_kind(std::string_view text);

}  // namespace lignum::storage
