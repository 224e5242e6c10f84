#include "jepsen/live/logctl_append_client.h"

#include <charconv>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>

#include <fmt/format.h>
#include <fmt/ranges.h>
#include "jepsen/check/history.h"
#include "jepsen/live/process.h"
#include "jepsen/live/recorder.h"
#include "jepsen/live/workload.h"
#include "jepsen/sim/workload/record_registry.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"

namespace lignum::jepsen::live {

namespace {

using std::chrono::milliseconds;

constexpr milliseconds kLinePause{50};
constexpr milliseconds kEndTimeout{60000};
// No output of record_bytes() starts like this, because its first number would be too large.
constexpr std::string_view kLineStart = "line ";
// Not in the output of logctl.
constexpr std::string_view kNoSuchText = "\n\n";

// The number after `name`.
std::optional<std::uint64_t> number_after(std::string_view text, std::string_view name) {
  const std::size_t at = text.find(name);
  if (at == std::string_view::npos) return std::nullopt;
  text.remove_prefix(at + name.size());
  std::uint64_t number = 0;
  const auto parsed = std::from_chars(text.data(), text.data() + text.size(), number);
  return parsed.ec == std::errc() ? std::optional(number) : std::nullopt;
}

}  // namespace

Pipe::Pipe(const Workload::Options& options, Recorder& recorder)
    : options_(options),
      recorder_(recorder),
      number_(recorder.new_client()),
      logctl_({.command = {"logctl", "--quiet", "--insecure", "--endpoints",
                           fmt::format("{}", fmt::join(options.endpoints, ",")), "append",
                           options.piped.name, "-o", "json"},
               .environment = {"LOGCTL_LOGIN=" + options.login}}) {}

void Pipe::write_line() {
  const std::string line = fmt::format("{}{} {}\n", kLineStart, number_, lines_.size());
  lines_.push_back({.written = recorder_.now()});
  if (!logctl_.write(line)) recorder_.violate("logctl append reads no more lines");
}

void Pipe::take_ack(std::string_view ack) {
  const auto offset = number_after(ack, "\"offset\":");
  const auto number = number_after(ack, "\"line\":");
  if (!offset || !number || *number == 0 || *number > lines_.size() || lines_[*number - 1].acked) {
    return recorder_.violate(
        fmt::format("logctl append printed '{}' after {} of {} lines", ack, acked_, lines_.size()));
  }
  Line& line = lines_[*number - 1];
  line.acked = true;
  ++acked_;
  recorder_.end(options_.piped.shard(0),
                Append{.value = Value(number_, *number - 1),
                       .promise = Promise::kInOrder,
                       .invoked = line.written},
                AppendAck{.stream = options_.piped.id, .offset = Offset(*offset)});
}

void Pipe::take_acks() {
  rest_ += logctl_.take_output();
  std::string_view left = rest_;
  for (std::size_t end = left.find('\n'); end != std::string_view::npos; end = left.find('\n')) {
    take_ack(left.substr(0, end));
    left.remove_prefix(end + 1);
  }
  rest_ = std::string(left);
}

void Pipe::write_until(StopSignal& stop) {
  while (stop.wait_for(kLinePause)) {
    write_line();
    static_cast<void>(logctl_.read_until(kNoSuchText, milliseconds(0)));
    take_acks();
  }
  logctl_.close_input();
  static_cast<void>(logctl_.read_until(kNoSuchText, kEndTimeout));
  take_acks();
  const auto ending = logctl_.wait(milliseconds(1000));
  if (acked_ != lines_.size() || !ending || ending->exit_code != 0) {
    recorder_.violate(
        fmt::format("logctl append stored {} of {} lines from a pipe and {}", acked_, lines_.size(),
                    ending ? fmt::format("ended with {}", ending->exit_code) : "did not end"));
  }
  for (std::size_t i = 0; i < lines_.size(); ++i) {
    if (lines_[i].acked) continue;
    recorder_.end(options_.piped.shard(0),
                  Append{.value = Value(number_, i), .invoked = lines_[i].written},
                  fail(Errc::kUnknownOutcome, "logctl reported no outcome"));
  }
}

Value value_in(Bytes bytes) {
  const std::string_view text = as_text(bytes);
  if (!text.starts_with(kLineStart)) return value_of(bytes);
  const auto client = number_after(text, kLineStart);
  const auto sequence = number_after(text.substr(kLineStart.size()), " ");
  if (!client || !sequence || *client >= kHistoryClientsMax) return Value::unreadable();
  return {static_cast<std::uint32_t>(*client), *sequence};
}

}  // namespace lignum::jepsen::live
