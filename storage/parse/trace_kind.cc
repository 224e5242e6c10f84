#include "storage/parse/trace_kind.h"

#include <re2/re2.h>
#include <re2/stringpiece.h>

#include <string_view>

namespace lignum::storage {

TraceKind trace_kind(std::string_view text) {
  static const RE2 kUncaught(
      R"((?m)^(Exception in thread (".*" \S|.*:\r?$)|Unhandled [eE]xception[.:] \w+[.:])"
      R"(|Fatal Python error: |thread '.*(panicked at |has overflowed its stack)|<--- Last few GCs)"
      R"(|# (A fatal error has been detected by|There is insufficient memory for) the Java )"
      R"(|(panic:|fatal error:|.*: panic serving) (?s:.*)\ngoroutine \d|\s*\^(?s:.*)\nNode\.js v\d)"
      // A traceback begins at the frame that caught the exception, or else at the main module.
      R"(|(  \+ Exception Group )?Traceback .*\n[ |]+File .*, in (<module>|_run_module_as_main))"
      R"(|\A  File ".*", line \d+\r?\n))",
      RE2::Latin1);
  static const RE2 kCaught(
      R"((?m)Traceback \(most recent call last\):\r?$|^goroutine \d+ .*\]:\r?$)"
      R"(|http2?: panic serving |^\S+\.go:\d+ \(0x)"
      // An error of Node.js can have any name, such as NoSuchKey.
      R"(|\A *\w+( \[\w+\])?: (?s:.*)\n +at .*[^\d\s]:\d+:\d+)"
      // Thread dumps and the warnings of Node.js also have frames, but they name no exception.
      R"(|((Error|Exception)\b|^(\w+[.$])+[A-Z]\w*(:|\r?$))(?s:.*))"
      R"(\n[ \t]+at (\S+\(.*\)|.*[^\d\s]:\d+:\d+))",
      RE2::Latin1);
  // Nearly all records are single lines, which should not pay for the patterns.
  const bool may_match = text.contains('\n') || text.starts_with("Traceback") ||
                         text.starts_with("Exception") || text.starts_with("Unhandled") ||
                         text.starts_with("Fatal") || text.starts_with("thread '") ||
                         text.starts_with("# ") || text.contains("panic");
  if (!may_match) return TraceKind::kNone;
  const re2::StringPiece whole(text.data(), text.size());
  if (RE2::PartialMatch(whole, kUncaught)) return TraceKind::kUncaught;
  return RE2::PartialMatch(whole, kCaught) ? TraceKind::kCaught : TraceKind::kNone;
}

}  // namespace lignum::storage
