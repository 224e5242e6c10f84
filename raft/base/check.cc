#include "raft/base/check.h"

#include <atomic>
#include <cstdio>
#include <cstdlib>
#include <source_location>
#include <string>
#include <string_view>

namespace lignum {

namespace {

void write_to_stderr(std::string_view text) {
  static_cast<void>(std::fwrite(text.data(), 1, text.size(), stderr));
}

std::atomic<FatalMessageWriter> fatal_message_writer{&write_to_stderr};

}  // namespace

void set_fatal_message_writer(FatalMessageWriter writer) { fatal_message_writer = writer; }

void write_fatal_message(std::string_view text) { fatal_message_writer.load()(text); }

void check_failed(std::string_view expression, std::source_location where) {
  write_fatal_message("CHECK failed: " + std::string(expression) + " at " + where.file_name() +
                      ":" + std::to_string(where.line()) + " (" + where.function_name() + ")\n");
  std::abort();
}

void stop_for_failed_disk(std::string_view what) {
  write_fatal_message(
      "fatal: " + std::string(what) +
      "\nThe node stops because a failed write leaves the page cache untrustworthy; see "
      "docs/operating/disk-failure.md before starting it again.\n");
  constexpr int kExitIo = 7;
  std::_Exit(kExitIo);
}

}  // namespace lignum
