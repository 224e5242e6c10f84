#pragma once

// The lexer of LogQL, Loki's query language: names, strings, numbers, durations and sizes. The
// query parsers in this directory read their input through it.

#include <cstddef>
#include <expected>
#include <initializer_list>
#include <optional>
#include <string>
#include <string_view>

#include "net/wire/memory_meter.h"
#include "raft/base/error.h"

namespace lignum::logql {

// Splits LogQL, and the labels of a Loki stream, into symbols, names, strings and numbers.
//
// Every method first skips space and comments (from '#' or "//" to the end of the line, and
// /* */).
class LogqlLexer {
 public:
  // `text` and `memory` must outlive the lexer.
  explicit LogqlLexer(std::string_view text,
                      net::MemoryMeter& memory = net::MemoryMeter::unlimited())
      : text_(text), memory_(memory) {}

  // The request's memory accounting. Parsers charge it for the regular expressions in the text.
  [[nodiscard]] net::MemoryMeter& memory() const { return memory_; }

  // The text that has not been consumed, including any leading space.
  [[nodiscard]] std::string_view rest() const { return text_.substr(at_); }
  [[nodiscard]] bool at_end();
  // True if `symbol` is next.
  [[nodiscard]] bool sees(std::string_view symbol);
  // Consumes `symbol` if it is next.
  bool take(std::string_view symbol);
  // Consumes a keyword if it is next, ignoring case. `word` must be lowercase.
  bool take_word(std::string_view word);
  // Consumes and returns the first of these symbols that is next; empty if none is. Longer symbols
  // must come first.
  [[nodiscard]] std::string_view take_one(std::initializer_list<std::string_view> symbols);

  // Consumes a label or function name. Unlike in Loki, it may contain dots and hyphens.
  [[nodiscard]] std::optional<std::string_view> take_name();
  // Like take_name(), but converts it to a label name: k8s.pod.name becomes k8s_pod_name.
  [[nodiscard]] std::optional<std::string> take_label();
  // A string in "quotes", with Go's escapes, or in `backticks`. Nothing if none is next, or if it
  // is not closed.
  [[nodiscard]] std::optional<std::string> take_string();
  // A number, with its sign and the unit that may follow it: 500, -1.5e-3 or 1h30m.
  [[nodiscard]] std::string_view take_number();

  // Returns a syntax error at the current position, such as: LogQL, character 7 ('
  //  foo'): <why>
  [[nodiscard]] std::unexpected<Error> refuse(std::string_view why);
  // Fails if a string so far had an escape that Go does not know, such as "\d".
  [[nodiscard]] Result<void> check_escapes();

 private:
  void skip_space();
  // Both return false if the escape is invalid.
  bool take_escape(std::string& out);
  bool take_code(std::size_t digits, int base, std::string& out);

  const std::string_view text_;
  net::MemoryMeter& memory_;
  std::size_t at_ = 0;
  // The position of the backslash of the first unknown escape, for check_escapes().
  std::optional<std::size_t> invalid_escape_;
};

}  // namespace lignum::logql
