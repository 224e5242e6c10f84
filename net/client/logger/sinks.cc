#include "net/client/logger/sinks.h"

#include <fmt/format.h>
#include <sys/poll.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <numeric>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "net/client/client.h"
#include "net/client/logger/log_formatter.h"
#include "net/client/logger/log_queue.h"
#include "net/client/logger/record_buffer.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"

namespace lignum::net {

namespace {

// PIPE_BUF: a pipe is writable when it takes this much, and takes it whole (pipe(7)).
constexpr std::size_t kPieceBytes = 4096;
constexpr std::chrono::hours kUntilWoken{1};
constexpr std::chrono::milliseconds kCloseSeenWithin{100};

}  // namespace

std::string_view write_some(int fd, std::string_view text, std::chrono::milliseconds patience) {
  pollfd writable{.fd = fd, .events = POLLOUT, .revents = 0};
  while (!text.empty() && ::poll(&writable, 1, static_cast<int>(patience.count())) == 1) {
    const ssize_t count = ::write(fd, text.data(), std::min(text.size(), kPieceBytes));
    if (count < 0 && errno != EINTR && errno != EAGAIN) return {};
    text.remove_prefix(static_cast<std::size_t>(std::max<ssize_t>(count, 0)));
  }
  return text;
}

StderrOutput::StderrOutput(const Options& options)
    : options_(options), queue_(options.buffer_bytes_max), thread_([this] { run(); }) {}

StderrOutput::~StderrOutput() {
  queue_.close();
  thread_.join();
}

void StderrOutput::run() {
  while (!queue_.closed()) {
    if (!queue_.wait(kUntilWoken)) continue;
    for (const std::string& chunk : queue_.take()) print_all(chunk);
  }
}

void StderrOutput::print_all(std::string_view chunk) {
  UnpackedRecord record;
  std::string lines;
  LogQueue::Settled settled;
  // Whole lines in one piece: those of other processes do not come between.
  const auto finish = [&] {
    write(lines);
    queue_.settle(settled);
    lines.clear();
    settled = {};
  };
  for (auto packed = LogQueue::next_packed(chunk); !packed.empty();
       packed = LogQueue::next_packed(chunk)) {
    std::string line;
    unpack(packed, record);
    print(record, options_.format, line);
    if (!lines.empty() && lines.size() + line.size() > kPieceBytes) finish();
    lines += line;
    ++settled.records;
    settled.bytes += LogQueue::bytes_of(packed);
  }
  finish();
}

void StderrOutput::write(std::string_view text) {
  while (!text.empty() && !queue_.closed()) text = write_some(options_.fd, text, kCloseSeenWithin);
}

namespace {

constexpr std::chrono::milliseconds kRetryEvery{250};
constexpr std::chrono::milliseconds kLookEvery{500};
constexpr std::chrono::hours kNothingToLookAt{1};
// Shorter interruptions, such as a change of leader, are not reported.
constexpr std::chrono::seconds kOutageAfter{3};

}  // namespace

StreamOutput::StreamOutput(std::unique_ptr<Client> client, Options options)
    : options_(std::move(options)),
      queue_(options_.buffer_bytes_max),
      client_(std::move(client)),
      thread_([this] { run(); }) {}

StreamOutput::~StreamOutput() {
  queue_.close();
  thread_.join();
  const auto reason = trouble();
  // Gives every append its outcome.
  client_->close();
  const auto counts = queue_.counts();
  const std::uint64_t lost = counts.unreported + counts.pushed - counts.settled;
  if (lost == 0) return;
  options_.tell(fmt::format("{} for stream '{}' lost at the end of the program{}",
                            lost == 1 ? "1 record" : fmt::format("{} records", lost),
                            options_.stream, reason ? ": " + reason->message() : ""));
}

void StreamOutput::run() {
  while (!queue_.closed()) {
    const auto counts = queue_.counts();
    const bool pending = counts.settled < counts.pushed;
    const bool records = queue_.wait(pending ? kLookEvery : kNothingToLookAt);
    if (!pending) quiet_since_ = Clock::now();
    if (failed_.exchange(false)) {
      open_ = false;
      queue_.pause(kRetryEvery);
    }
    if (records && !queue_.closed()) {
      open_ = open_ || open_stream();
      if (open_) {
        append_all();
      } else {
        queue_.pause(kRetryEvery);
      }
    }
    look();
  }
}

bool StreamOutput::open_stream() {
  auto found = client_->describe_stream(options_.stream);
  if (!found && found.error().code() == Errc::kNotFound) {
    found = client_->create_stream(options_.stream, options_.new_stream);
  }
  const MutexLock lock(mutex_);
  error_ = found ? std::nullopt : std::optional(found.error());
  return found.has_value();
}

void StreamOutput::append_all() {
  for (const std::string& chunk : queue_.take()) {
    std::string_view rest = chunk;
    for (auto packed = LogQueue::next_packed(rest); !packed.empty();
         packed = LogQueue::next_packed(rest)) {
      append(packed);
    }
  }
}

void StreamOutput::append(std::string_view packed) {
  unpack(packed, record_);
  const BorrowedRecord record{.time = record_.time,
                              .key = std::nullopt,
                              .value = std::as_bytes(std::span(record_.text)),
                              .level = record_.level,
                              .fields = record_.fields};
  const std::uint64_t bytes = LogQueue::bytes_of(packed);
  const auto taken = client_->append_view(options_.stream, record, *this, bytes);
  if (!taken) on_appended({&bytes, 1}, std::unexpected(taken.error()));
}

void StreamOutput::on_appended(std::span<const std::uint64_t> tags,
                               const Result<AppendAck>& first) {
  if (!first) {
    const MutexLock lock(mutex_);
    error_ = first.error();
    failed_ = true;
  }
  queue_.settle({.records = tags.size(),
                 .bytes = std::accumulate(tags.begin(), tags.end(), std::size_t{0}),
                 .failed = !first});
}

std::optional<Error> StreamOutput::trouble() {
  if (auto waiting = client_->append_trouble()) return waiting;
  const MutexLock lock(mutex_);
  return error_;
}

void StreamOutput::look() {
  const auto counts = queue_.counts();
  const bool advances = counts.settled != std::exchange(settled_, counts.settled);
  if (advances || counts.settled == counts.pushed) {
    quiet_since_ = Clock::now();
    if (advances && std::exchange(told_, false)) {
      options_.tell(fmt::format("stream '{}' takes records again", options_.stream));
    }
    return;
  }
  if (told_ || Clock::now() - quiet_since_ < kOutageAfter) return;
  if (const auto reason = trouble()) {
    told_ = true;
    options_.tell(fmt::format("records for stream '{}' wait in memory: {}", options_.stream,
                              reason->message()));
  }
}

}  // namespace lignum::net
