#pragma once

// Terminal I/O for logctl: standard output and error, tables, and confirmation prompts.

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"

namespace lignum::cli {

// The output format of all commands that do not print records.

enum class ListFormat : std::uint8_t { kTable, kJson };

// Parses the value of -o.
[[nodiscard]] inline Result<ListFormat> parse_list_format(std::string_view name) {
  if (name == "table") return ListFormat::kTable;
  if (name == "json") return ListFormat::kJson;
  return fail(Errc::kInvalidArgument,
              "-o takes table or json here, not '" + std::string(name) + "'");
}

enum class ColorChoice : unsigned char { kAuto, kAlways, kNever };

// The output of logctl: data to stdout, messages to stderr.
//
// Owned by main and passed by reference. Data is buffered and written in large chunks. If it cannot
// be written, the program exits with kLocal and a message. If the reader has closed the pipe
// (EPIPE), the program exits with kOk and no message, unless require_reader() was called.
class Terminal {
 public:
  explicit Terminal(ColorChoice color);
  ~Terminal();
  Terminal(const Terminal&) = delete;
  Terminal& operator=(const Terminal&) = delete;

  // Returns true if the data may be colored: with --color always, or if stdout is a terminal and
  // neither NO_COLOR nor TERM=dumb is set.
  [[nodiscard]] bool color() const { return color_; }
  // True if stdout is a terminal. Control characters must then be made visible.
  [[nodiscard]] bool data_is_tty() const { return data_is_tty_; }
  [[nodiscard]] bool status_is_tty() const { return status_is_tty_; }
  void set_quiet() { quiet_ = true; }
  // The cluster that the command acts on, which confirm() shows. Empty if there is none.
  [[nodiscard]] const std::string& cluster() const { return cluster_; }
  void set_cluster(std::string description) { cluster_ = std::move(description); }
  // Makes data() pass all bytes unchanged, even to a terminal, for `-o raw`.
  void set_raw() { raw_ = true; }
  // Treats a closed pipe as an error from now on. A command calls this if its exit code 0 promises
  // that its work is complete, so that it must not exit with 0 when the reader leaves early.
  void require_reader() { reader_required_ = true; }
  // `act` is called before the program ends because output cannot be written. May be null.
  void set_exit_hook(CopyableFunction<void()> act) { exit_hook_ = std::move(act); }

  // Adds `text` to the buffer for stdout. On a terminal, DEL, the C1 control characters and invalid
  // UTF-8, which JSON serializers leave alone, are replaced by JSON's escapes. The caller must
  // escape the C0 characters that it does not intend, with visible() or by serializing JSON.
  void data(std::string_view text);
  // Writes all buffered data.
  void flush();
  // As flush(). If stdout is a file, also syncs it.
  void sync();
  // Prints a line to stderr, unless --quiet is set.
  void status(std::string_view text);
  // Like status(), but even with --quiet. For a line that says that records may have been missed.
  void notice(std::string_view text);
  // Prints a line to stderr that the next one replaces. Does nothing if stderr is not a terminal,
  // or if the line could overwrite data: after an incomplete line, and once data has gone to a
  // pipe, whose reader may print it at any time.
  void progress(std::string_view text);
  // Erases that line, if there is one.
  void end_progress();
  // Prints "logctl: <text>" to stderr, even with --quiet.
  void error(std::string_view text);
  // Prints a question to stderr, even with --quiet. The user types the answer after it.
  void ask(std::string_view text);

 private:
  // Ends the program because data could not be written. `reason` is a value of errno.
  [[noreturn]] void give_up(int reason);

  bool color_ = false;
  bool data_is_tty_ = false;
  bool data_is_pipe_ = false;
  bool status_is_tty_ = false;
  bool quiet_ = false;
  bool raw_ = false;
  bool reader_required_ = false;
  // The last line on the terminal is from progress().
  bool in_progress_ = false;
  // The last line on the terminal may have data.
  bool line_has_data_ = false;
  CopyableFunction<void()> exit_hook_;
  std::string cluster_;
  std::string buffer_;
};

// A text table. Each column is as wide as its widest cell.

class Table {
 public:
  explicit Table(std::vector<std::string> header) { rows_.push_back(std::move(header)); }
  // Adds a row, which may have fewer cells than the header.
  void add(std::vector<std::string> row) { rows_.push_back(std::move(row)); }
  [[nodiscard]] std::string text() const;

 private:
  std::vector<std::vector<std::string>> rows_;
};

// Prints `what` and asks the user to confirm by typing `name`. Returns kInvalidArgument if the
// input differs, or if standard input is not a terminal.
[[nodiscard]] Result<void> confirm(Terminal& terminal, std::string_view what,
                                   std::string_view name);

}  // namespace lignum::cli
