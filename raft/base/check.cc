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

std::atomic<LastWordsWriter> last_words_writer{&write_to_stderr};

}  // namespace

void set_last_words_writer(LastWordsWriter writer) { last_words_writer = writer; }

void say_last_words(std::string_view text) { last_words_writer.load()(text); }

void check_failed(std::string_view expression, std::source_location where) {
  say_last_words("CHECK failed: " + std::string(expression) + " at " + where.file_name() + ":" +
                 std::to_string(where.line()) + " (" + where.function_name() + ")\n");
  std::abort();
}

void stop_for_failed_disk(std::string_view what) {
  say_last_words("fatal: " + std::string(what) +
                 "\nThe node stops because a failed write leaves the page cache untrustworthy; see "
                 "docs/operating/disk-failure.md before starting it again.\n");
  constexpr int kExitIo = 7;
  std::_Exit(kExitIo);
}

}  // namespace lignum
