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
#include "net/client/logger/log_record_encoding.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "storage/format/record_fields.h"
#include "storage/io/thread_name.h"

namespace lignum::net {

namespace {

// PIPE_BUF: a writable pipe accepts this much atomically (pipe(7)).
constexpr std::size_t kWriteChunkBytes = 4096;
constexpr std::chrono::hours kUntilWoken{1};
constexpr std::chrono::milliseconds kCloseSeenWithin{100};

}  // namespace

std::string_view write_some(int fd, std::string_view text, std::chrono::milliseconds timeout) {
  pollfd writable{.fd = fd, .events = POLLOUT, .revents = 0};
  while (!text.empty() && ::poll(&writable, 1, static_cast<int>(timeout.count())) == 1) {
    const ssize_t count = ::write(fd, text.data(), std::min(text.size(), kWriteChunkBytes));
    if (count < 0 && errno != EINTR && errno != EAGAIN) return {};
    text.remove_prefix(static_cast<std::size_t>(std::max<ssize_t>(count, 0)));
  }
  return text;
}

StderrSink::StderrSink(const Options& options)
    : options_(options), queue_(options.buffer_bytes_max), thread_([this] { run(); }) {}

StderrSink::~StderrSink() {
  queue_.close();
  thread_.join();
}

void StderrSink::run() {
  set_thread_name("lignum-stderr");
  while (!queue_.closed()) {
    if (!queue_.wait(kUntilWoken)) continue;
    for (const std::string& chunk : queue_.take()) print_all(chunk);
  }
}

void StderrSink::print_all(std::string_view chunk) {
  DecodedLogRecord record;
  std::string lines;
  LogQueue::Settled settled;
  // Write complete lines at once, so that output from other processes is not interleaved.
  const auto finish = [&] {
    write(lines);
    queue_.settle(settled);
    lines.clear();
    settled = {};
  };
  for (auto encoded = LogQueue::next_encoded(chunk); !encoded.empty();
       encoded = LogQueue::next_encoded(chunk)) {
    std::string line;
    decode_log_record(encoded, record);
    print(record, options_.format, line);
    if (!lines.empty() && lines.size() + line.size() > kWriteChunkBytes) finish();
    lines += line;
    ++settled.records;
    settled.bytes += LogQueue::bytes_of(encoded);
  }
  finish();
}

void StderrSink::write(std::string_view text) {
  while (!text.empty() && !queue_.closed()) text = write_some(options_.fd, text, kCloseSeenWithin);
}

namespace {

constexpr std::chrono::milliseconds kRetryEvery{250};
constexpr std::chrono::milliseconds kPollEvery{500};
constexpr std::chrono::hours kIdlePollEvery{1};
// Shorter interruptions, such as a change of leader, are not reported.
constexpr std::chrono::seconds kOutageAfter{3};

}  // namespace

StreamSink::StreamSink(std::unique_ptr<Client> client, Options options)
    : options_(std::move(options)),
      queue_(options_.buffer_bytes_max),
      client_(std::move(client)),
      thread_([this] { run(); }) {}

StreamSink::~StreamSink() {
  queue_.close();
  thread_.join();
  const auto reason = error();
  // Gives every append its outcome.
  client_->close();
  const auto counts = queue_.counts();
  const std::uint64_t lost = counts.unreported + counts.pushed - counts.settled;
  if (lost == 0) return;
  options_.report(fmt::format("{} for stream '{}' lost at program exit{}",
                              lost == 1 ? "1 record" : fmt::format("{} records", lost),
                              options_.stream, reason ? ": " + reason->message() : ""));
}

void StreamSink::run() {
  set_thread_name("lignum-logger");
  while (!queue_.closed()) {
    const auto counts = queue_.counts();
    const bool pending = counts.settled < counts.pushed;
    const bool records = queue_.wait(pending ? kPollEvery : kIdlePollEvery);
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
    check_progress();
  }
}

bool StreamSink::open_stream() {
  auto found = client_->describe_stream(options_.stream);
  if (!found && found.error().code() == Errc::kNotFound) {
    StreamOptions settings = options_.new_stream;
    settings.for_logs = true;
    found = client_->create_stream(options_.stream, std::move(settings));
  }
  const MutexLock lock(mutex_);
  error_ = found ? std::nullopt : std::optional(found.error());
  return found.has_value();
}

void StreamSink::append_all() {
  for (const std::string& chunk : queue_.take()) {
    std::string_view rest = chunk;
    for (auto encoded = LogQueue::next_encoded(rest); !encoded.empty();
         encoded = LogQueue::next_encoded(rest)) {
      append(encoded);
    }
  }
}

void StreamSink::append(std::string_view encoded) {
  decode_log_record(encoded, record_);
  const BorrowedRecord record{.time = record_.time,
                              .key = std::nullopt,
                              .value = std::as_bytes(std::span(record_.text)),
                              .level = record_.level,
                              .fields = record_.fields,
                              .origin = kStatedLevelOrigin};
  const std::uint64_t bytes = LogQueue::bytes_of(encoded);
  const auto taken = client_->append_view(options_.stream, record, *this, bytes);
  if (!taken) on_appended({&bytes, 1}, std::unexpected(taken.error()));
}

void StreamSink::on_appended(std::span<const std::uint64_t> tags, const Result<AppendAck>& first) {
  if (!first) {
    const MutexLock lock(mutex_);
    error_ = first.error();
    failed_ = true;
  }
  queue_.settle({.records = tags.size(),
                 .bytes = std::accumulate(tags.begin(), tags.end(), std::size_t{0}),
                 .failed = !first});
}

std::optional<Error> StreamSink::error() {
  if (auto waiting = client_->append_error()) return waiting;
  const MutexLock lock(mutex_);
  return error_;
}

void StreamSink::check_progress() {
  const auto counts = queue_.counts();
  const bool advances = counts.settled != std::exchange(settled_, counts.settled);
  if (advances || counts.settled == counts.pushed) {
    quiet_since_ = Clock::now();
    if (advances && std::exchange(outage_reported_, false)) {
      options_.report(fmt::format("stream '{}' is accepting records again", options_.stream));
    }
    return;
  }
  if (outage_reported_ || Clock::now() - quiet_since_ < kOutageAfter) return;
  if (const auto reason = error()) {
    outage_reported_ = true;
    options_.report(fmt::format("buffering records for stream '{}' in memory: {}", options_.stream,
                                reason->message()));
  }
}

}  // namespace lignum::net
