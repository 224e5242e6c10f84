#include "cli/output/terminal.h"

#include <fmt/format.h>
#include <sys/poll.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstddef>
#include <cstdio>
#include <cstdlib>
#include <iostream>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "cli/output/exit_code.h"
#include "raft/base/error.h"
#include "storage/text/utf8.h"

namespace lignum::cli {

namespace {

constexpr std::size_t kBufferBytes = std::size_t{64} << 10;

bool wants_color(ColorChoice choice, bool tty) {
  if (choice == ColorChoice::kAlways) return true;
  if (choice == ColorChoice::kNever || !tty) return false;
  const char* no_color = std::getenv("NO_COLOR");
  const char* term = std::getenv("TERM");
  return (no_color == nullptr || *no_color == '\0') && term != nullptr &&
         std::string_view(term) != "dumb";
}

// Ignores write errors, which cannot be reported and must not abort the command. fmt::print would
// throw.
void write_status(std::string_view text) {
  static_cast<void>(std::fwrite(text.data(), 1, text.size(), stderr));
}

// U+009B and U+009D begin escape sequences, as ESC does. In JSON these characters occur only within
// strings, so the escapes do not change its value.
void append_for_terminal(std::string_view text, std::string& out) {
  while (!text.empty()) {
    const std::string_view character = text.substr(0, character_bytes(text));
    if (character.empty()) {
      out += "\\ufffd";
    } else if (character >= "\x7f" && character <= "\xc2\x9f") {
      out += fmt::format("\\u{:04x}", static_cast<unsigned char>(character.back()));
    } else {
      out += character;
    }
    text.remove_prefix(std::max<std::size_t>(character.size(), 1));
  }
}

// Messages can quote records, names and the replies of other programs.
std::string visible_message(std::string_view text) {
  std::string out;
  for (std::size_t end = text.find('\n'); end != std::string_view::npos; end = text.find('\n')) {
    out += visible(text.substr(0, end)) + '\n';
    text.remove_prefix(end + 1);
  }
  return out + visible(text);
}

}  // namespace

Terminal::Terminal(ColorChoice color)
    : data_is_tty_(::isatty(STDOUT_FILENO) != 0), status_is_tty_(::isatty(STDERR_FILENO) != 0) {
  color_ = wants_color(color, data_is_tty_);
  struct stat output{};
  // Some shells connect commands with sockets.
  data_is_pipe_ = ::fstat(STDOUT_FILENO, &output) == 0 &&
                  (S_ISFIFO(output.st_mode) || S_ISSOCK(output.st_mode));
}

Terminal::~Terminal() { flush(); }

void Terminal::give_up(int reason) {
  // The exit hook may produce output of its own.
  buffer_.clear();
  if (const auto act = std::exchange(exit_hook_, nullptr)) act();
  // A closed pipe is the normal end of a pipeline. Any other error is reported.
  if (reason == EPIPE && !reader_required_) std::_Exit(static_cast<int>(ExitCode::kOk));
  error("cannot write to standard output: " + std::generic_category().message(reason));
  std::_Exit(static_cast<int>(ExitCode::kLocal));
}

void Terminal::data(std::string_view text) {
  if (data_is_tty_ && !raw_) {
    append_for_terminal(text, buffer_);
  } else {
    buffer_ += text;
  }
  if (buffer_.size() >= kBufferBytes) flush();
}

void Terminal::flush() {
  std::string_view left = buffer_;
  if (!left.empty() && (data_is_tty_ || data_is_pipe_)) {
    end_progress();
    line_has_data_ = data_is_pipe_ || !left.ends_with('\n');
  }
  while (!left.empty()) {
    const auto written = ::write(STDOUT_FILENO, left.data(), left.size());
    if (written < 0 && errno == EINTR) continue;
    if (written < 0 && errno == EAGAIN) {
      // The inherited descriptor is non-blocking, so wait until it is writable.
      pollfd writable{.fd = STDOUT_FILENO, .events = POLLOUT, .revents = 0};
      ::poll(&writable, 1, -1);
      continue;
    }
    if (written < 0) give_up(errno);
    left.remove_prefix(static_cast<std::size_t>(written));
  }
  buffer_.clear();
}

void Terminal::sync() {
  flush();
  // Ignores EINVAL, which pipes and terminals return.
  if (::fdatasync(STDOUT_FILENO) != 0 && (errno == EIO || errno == ENOSPC || errno == EDQUOT)) {
    give_up(errno);
  }
}

void Terminal::status(std::string_view text) {
  if (!quiet_) notice(text);
}

void Terminal::notice(std::string_view text) {
  flush();
  end_progress();
  write_status(visible_message(text) + '\n');
}

void Terminal::progress(std::string_view text) {
  if (quiet_ || !status_is_tty_ || line_has_data_) return;
  write_status(fmt::format("\r\x1b[K{}", visible(text)));
  in_progress_ = true;
}

void Terminal::end_progress() {
  if (std::exchange(in_progress_, false)) write_status("\r\x1b[K");
}

void Terminal::error(std::string_view text) {
  end_progress();
  write_status(fmt::format("logctl: {}\n", visible(text)));
}

void Terminal::ask(std::string_view text) {
  flush();
  end_progress();
  write_status(visible_message(text));
}

std::string Table::text() const {
  std::vector<std::size_t> widths(rows_.front().size());
  for (const auto& row : rows_) {
    // The last cell of a row is not padded and may be long.
    for (std::size_t i = 0; i + 1 < row.size(); ++i) widths[i] = std::max(widths[i], row[i].size());
  }
  std::string out;
  for (const auto& row : rows_) {
    for (std::size_t i = 0; i < row.size(); ++i) {
      out += row[i];
      if (i + 1 < row.size()) out.append(widths[i] - row[i].size() + 2, ' ');
    }
    out += '\n';
  }
  return out;
}

Result<void> confirm(Terminal& terminal, std::string_view what, std::string_view name) {
  if (::isatty(STDIN_FILENO) == 0) {
    return fail(
        Errc::kInvalidArgument,
        fmt::format("{}: nothing was done; add --yes, because standard input is not a terminal",
                    what));
  }
  // Streams often have the same names in production and in staging.
  if (!terminal.cluster().empty()) terminal.notice("cluster: " + terminal.cluster());
  terminal.ask(fmt::format("{}. Type '{}' to continue: ", what, name));
  std::string answer;
  if (std::getline(std::cin, answer) && answer == name) return {};
  return fail(Errc::kInvalidArgument, "the input does not match; nothing was done");
}

}  // namespace lignum::cli
