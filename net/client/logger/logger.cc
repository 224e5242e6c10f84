#include "net/client/logger/logger.h"

#include <unistd.h>

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <expected>
#include <memory>
#include <optional>
#include <source_location>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/client.h"
#include "net/client/logger/log_field.h"
#include "net/client/logger/log_queue.h"
#include "net/client/logger/log_record_encoding.h"
#include "net/client/logger/sinks.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/level.h"

namespace lignum {

namespace {

using std::chrono::milliseconds;

// Headroom above buffer_bytes_max, so that the client accepts everything that the queue has
// accepted.
constexpr std::size_t kSpareBytes = std::size_t{4} << 20;
// Records are retried for the lifetime of the program.
constexpr std::chrono::hours kUnlimitedWait{24 * 365 * 100};
// Bounds how long a stream lookup can delay program exit.
constexpr milliseconds kRequestTimeout{1000};

TimeMs in_milliseconds(std::chrono::system_clock::time_point time) {
  return std::chrono::duration_cast<milliseconds>(time.time_since_epoch()).count();
}

void report_on_stderr(const std::string& sentence) {
  static_cast<void>(net::write_some(STDERR_FILENO, "lignum: " + sentence + "\n", milliseconds(0)));
}

Result<std::unique_ptr<Client>> make_client(const LoggerOptions& options) {
  ClientOptions client;
  client.endpoints = options.endpoints;
  client.login = options.login;
  client.name = "lignum::Logger";
  client.connect_later = true;
  client.append_deadline = kUnlimitedWait;
  client.request_timeout = kRequestTimeout;
  client.wait_while_halted = true;
  client.buffer_bytes_max = options.buffer_bytes_max + kSpareBytes;
  return Client::connect(std::move(client));
}

// Returns a location such as "cart.cc:42".
std::string location_of(const std::source_location& source) {
  const std::string_view path = source.file_name();
  return std::string(path.substr(path.rfind('/') + 1)) + ":" + std::to_string(source.line());
}

}  // namespace

// What all copies of a logger share.
class Logger::Core {
 public:
  explicit Core(LoggerOptions options) : level(options.level), options_(std::move(options)) {
    if (!options_.on_error) options_.on_error = report_on_stderr;
    if (!options_.stream.empty()) open_stream();
    if (options_.to_stderr || options_.stream.empty()) {
      stderr_.emplace(
          net::StderrSink::Options{.fd = STDERR_FILENO,
                                   .format = options_.to_stderr.value_or(LogFormat::kShort),
                                   .buffer_bytes_max = options_.buffer_bytes_max});
      queues_.push_back(&stderr_->queue());
    }
  }
  ~Core() { static_cast<void>(flush(options_.flush_timeout)); }
  Core(const Core&) = delete;
  Core& operator=(const Core&) = delete;

  void write(const net::LogRecordView& record) {
    net::RecordBuffer encoded;
    net::encode_log_record(record, encoded);
    const bool last = record.level >= Level::kFatal;
    for (net::LogQueue* queue : queues_) {
      queue->push({encoded.data(), encoded.size()},
                  last ? options_.flush_timeout : options_.wait_for_space);
    }
    if (last) static_cast<void>(flush(options_.flush_timeout));
  }

  bool flush(milliseconds timeout) {
    const auto until = net::LogQueue::Clock::now() + timeout;
    bool whole = true;
    for (net::LogQueue* queue : queues_) whole = queue->flush(until) && whole;
    return whole;
  }

  [[nodiscard]] std::uint64_t dropped() {
    std::uint64_t count = 0;
    for (net::LogQueue* queue : queues_) count += queue->counts().dropped;
    return count;
  }

  [[nodiscard]] const LoggerOptions& options() const { return options_; }
  // A forked child has only the calling thread, so it cannot join the logger's threads.
  [[nodiscard]] bool in_own_process() const { return ::getpid() == process_; }

  std::atomic<Level> level;

 private:
  void open_stream() {
    auto client = make_client(options_);
    if (!client) {
      options_.on_error("cannot log to stream '" + options_.stream +
                        "': " + client.error().message());
      return;
    }
    stream_.emplace(std::move(*client),
                    net::StreamSink::Options{.stream = options_.stream,
                                             .new_stream = options_.new_stream,
                                             .buffer_bytes_max = options_.buffer_bytes_max,
                                             .report = options_.on_error});
    queues_.push_back(&stream_->queue());
  }

  LoggerOptions options_;
  const pid_t process_ = ::getpid();
  std::optional<net::StreamSink> stream_;
  std::optional<net::StderrSink> stderr_;
  std::vector<net::LogQueue*> queues_;
};

struct Logger::Bound {
  // Owns the names and texts that `fields` refers to.
  std::deque<std::string> texts;
  std::vector<LogField> fields;

  void add(const LogField& field) {
    const auto* text = std::get_if<std::string_view>(&field.value.held());
    const LogValue value = text == nullptr ? field.value : LogValue(keep(*text));
    fields.push_back({.name = keep(field.name), .value = value});
  }
  std::string_view keep(std::string_view text) { return texts.emplace_back(text); }
};

Logger::Logger(LoggerOptions options)
    : core_(new Core(std::move(options)),
            [](Core* core) {
              if (core->in_own_process()) delete core;
            }),
      level_(&core_->level) {}

void Logger::add(Level level, std::string_view text, LogFields fields, const Source& source) const {
  const TimeMs now = in_milliseconds(std::chrono::system_clock::now());
  net::LogRecordView record{.time = now,
                            .level = level,
                            .text = text,
                            .bound = bound_ ? LogFields(bound_->fields).all() : LogFields().all(),
                            .fields = fields.all()};
  if (!core_->options().source) {
    core_->write(record);
    return;
  }
  const std::string location = location_of(source);
  std::vector<LogField> more(fields.all().begin(), fields.all().end());
  more.push_back({.name = "source", .value = location});
  record.fields = more;
  core_->write(record);
}

void Logger::write(const LogMessage& message) const {
  core_->write({.time = in_milliseconds(message.time),
                .level = message.level,
                .text = message.text,
                .bound = bound_ ? LogFields(bound_->fields).all() : LogFields().all(),
                .fields = message.fields.all()});
}

Logger Logger::with(LogFields fields) const {
  auto bound = std::make_shared<Bound>();
  if (bound_) {
    for (const LogField& field : bound_->fields) bound->add(field);
  }
  for (const LogField& field : fields.all()) bound->add(field);
  Logger logger(*this);
  logger.bound_ = std::move(bound);
  return logger;
}

bool Logger::flush() const { return flush(core_->options().flush_timeout); }

bool Logger::flush(milliseconds timeout) const { return core_->flush(timeout); }

std::uint64_t Logger::dropped() const { return core_->dropped(); }

}  // namespace lignum
