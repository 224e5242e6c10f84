#include "cli/input/input_file.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/eventfd.h>
#include <sys/poll.h>
#include <sys/stat.h>
#include <sys/types.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstddef>
#include <cstring>
#include <string>
#include <string_view>
#include <system_error>

#include "net/ingest/item_reader.h"
#include "raft/base/error.h"

namespace lignum::cli {

namespace {

std::string_view item_name(ingest::InputFormat format) {
  return format == ingest::InputFormat::kNull ? "item" : "line";
}

// A signal does not interrupt a wait that starts just after it or runs on another thread, so waits
// are bounded.
constexpr int kPollIntervalMs = 100;

std::string_view input_name(std::string_view file) { return file == "-" ? "standard input" : file; }

// 0 if the file does not exist.
mode_t mode_of(const std::string& file) {
  struct stat status{};
  const int found = file == "-" ? ::fstat(STDIN_FILENO, &status) : ::stat(file.c_str(), &status);
  return found == 0 ? status.st_mode : 0;
}

}  // namespace

ReadCanceler::ReadCanceler() : descriptor_(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)) {}

ReadCanceler::~ReadCanceler() {
  if (descriptor_ >= 0) ::close(descriptor_);
}

void ReadCanceler::ring() const { static_cast<void>(::eventfd_write(descriptor_, 1)); }

InputFile::~InputFile() {
  if (descriptor_ > STDIN_FILENO) ::close(descriptor_);
}

Result<void> InputFile::open() {
  if (name_ == "-") {
    descriptor_ = STDIN_FILENO;
    return {};
  }
  descriptor_ = ::open(name_.c_str(), O_RDONLY | O_CLOEXEC);
  if (descriptor_ >= 0) return {};
  return fail(Errc::kIo, "cannot open it: " + std::generic_category().message(errno));
}

Result<std::size_t> InputFile::read(char* buffer, std::size_t bytes) const {
  for (;;) {
    if (interrupted_ != nullptr && interrupted_->load()) return std::size_t{0};
    // poll() ignores negative descriptors.
    std::array<pollfd, 2> waits = {
        pollfd{.fd = descriptor_, .events = POLLIN, .revents = 0},
        pollfd{
            .fd = alarm_ == nullptr ? -1 : alarm_->descriptor(), .events = POLLIN, .revents = 0}};
    const int ready = ::poll(waits.data(), waits.size(), kPollIntervalMs);
    if (ready == 0 && reports_silence_) return fail(Errc::kTimeout, "nothing to read yet");
    if (ready == 0) continue;
    if (ready > 0 && waits[1].revents != 0) return fail(Errc::kCancelled, "reading was canceled");
    const auto got = ready < 0 ? -1 : ::read(descriptor_, buffer, bytes);
    if (got >= 0) return static_cast<std::size_t>(got);
    if (errno != EINTR) {
      return fail(Errc::kIo, "cannot read it: " + std::generic_category().message(errno));
    }
  }
}

bool InputFile::is_terminal() const { return ::isatty(descriptor_) != 0; }

bool is_pipe(const std::string& file) {
  const mode_t mode = mode_of(file);
  return S_ISFIFO(mode) || S_ISSOCK(mode);
}

bool is_regular_file(const std::string& file) { return S_ISREG(mode_of(file)); }

std::string describe_range(std::string_view file, ingest::InputFormat format, std::size_t first,
                           std::size_t last) {
  if (first == last) return fmt::format("{} {} of {}", item_name(format), first, input_name(file));
  return fmt::format("{}s {} to {} of {}", item_name(format), first, last, input_name(file));
}

std::string shell_quote(std::string_view text) {
  std::string word = "'";
  for (const char c : text) {
    if (c == '\'') {
      word += R"('\'')";
    } else {
      word += c;
    }
  }
  return word + "'";
}

std::string InputPosition::describe() const {
  const std::string_view name = input_name(file);
  return item == 0 ? std::string(name) : fmt::format("{}: {} {}", name, item_name(format), item);
}

std::string InputPosition::resume_hint(std::string_view stream) const {
  if (file == "-") {
    return fmt::format("append your input again from {} {} on", item_name(format), item);
  }
  return fmt::format("append the rest: {} -n +{} {} | logctl append {}",
                     format == ingest::InputFormat::kNull ? "tail -z" : "tail", item,
                     shell_quote(file), stream);
}

void ReadAhead::read_until(const ReadCanceler& alarm) {
  constexpr std::size_t kReadBytes = std::size_t{64} << 10;
  input_.stop_at(&alarm);
  bool more = true;
  while (more && bytes_.size() + kReadBytes <= kBytesMax) {
    const std::size_t filled = bytes_.size();
    bytes_.resize(filled + kReadBytes);
    const auto got = input_.read(bytes_.data() + filled, kReadBytes);
    bytes_.resize(filled + (got ? *got : 0));
    more = got && *got > 0;
    ended_ = !more && (got || got.error().code() != Errc::kCancelled);
  }
  input_.stop_at(nullptr);
}

Result<std::size_t> ReadAhead::read(char* buffer, std::size_t bytes) {
  if (given_ == bytes_.size()) {
    // Releases the memory.
    if (!bytes_.empty()) bytes_ = std::string();
    given_ = 0;
    return input_.read(buffer, bytes);
  }
  const std::size_t count = std::min(bytes, bytes_.size() - given_);
  std::memcpy(buffer, bytes_.data() + given_, count);
  given_ += count;
  return count;
}

}  // namespace lignum::cli
