#include "cli/agent/log_file.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/types.h>
#include <unistd.h>
#include <xxhash.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

#include "cli/agent/gzip_content.h"
#include "raft/base/check.h"
#include "raft/base/error.h"

namespace lignum::cli {

namespace {

// NOLINTBEGIN(misc-include-cleaner): sys/stat.h has statx().
std::int64_t nanoseconds(const struct statx_timestamp& time) {
  return (std::int64_t{time.tv_sec} * 1'000'000'000) + time.tv_nsec;
}

std::optional<FileStat> stat_file(int directory, const char* path, int flags) {
  struct statx found{};
  if (::statx(directory, path, flags, STATX_BASIC_STATS | STATX_BTIME, &found) != 0) {
    return std::nullopt;
  }
  if (!S_ISREG(found.stx_mode)) return std::nullopt;
  const bool knows_birth = (found.stx_mask & STATX_BTIME) != 0;
  const std::int64_t birth_ns = knows_birth ? nanoseconds(found.stx_btime) : 0;
  const std::int64_t written_ns = nanoseconds(found.stx_mtime);
  return FileStat{.id = {.device = makedev(found.stx_dev_major, found.stx_dev_minor),
                         .inode = found.stx_ino,
                         .birth_ns = birth_ns},
                  .bytes = found.stx_size,
                  .names = found.stx_nlink,
                  .written_ns = written_ns,
                  .birth_ns = knows_birth ? birth_ns : written_ns,
                  .changed_ns = nanoseconds(found.stx_ctime)};
}
// NOLINTEND(misc-include-cleaner)

}  // namespace

std::optional<FileStat> stat_path(const std::string& path) {
  return stat_file(AT_FDCWD, path.c_str(), 0);
}

bool may_be_same(const FileId& one, const FileId& other) {
  return one.device == other.device && one.inode == other.inode &&
         (one.birth_ns == other.birth_ns || one.birth_ns == 0 || other.birth_ns == 0);
}

std::uint32_t tail_hash(std::span<const char> bytes) {
  const auto last = bytes.last(std::min(bytes.size(), FileTrace::kPartBytes));
  return static_cast<std::uint32_t>(XXH3_64bits(last.data(), last.size()));
}

PrefixHash::PrefixHash() : state_(XXH3_createState(), &XXH3_freeState) {
  CHECK(state_ != nullptr);
  XXH3_64bits_reset(state_.get());
}

void PrefixHash::add(std::span<const char> bytes) {
  const std::size_t taken = std::min<std::uint64_t>(bytes.size(), FilePrefix::kBytesMax - end_);
  XXH3_64bits_update(state_.get(), bytes.data(), taken);
  end_ += taken;
}

void PrefixHash::add_from(const LogFile& file, std::uint64_t end) {
  std::string part;
  end = std::min(end, FilePrefix::kBytesMax);
  while (end_ < end) {
    part.resize(std::min<std::uint64_t>(end - end_, std::size_t{64} << 10));
    const std::size_t got = file.read(end_, part);
    if (got == 0) return;
    add(std::span(part).first(got));
  }
}

FilePrefix PrefixHash::value() const {
  return {.end = end_, .hash = XXH3_64bits_digest(state_.get())};
}

Result<LogFile> LogFile::open(const std::string& path) {
  // Without O_NONBLOCK, opening a pipe that has no writer would block.
  const int descriptor = ::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK);
  if (descriptor >= 0) return LogFile(descriptor);
  return fail(Errc::kIo,
              fmt::format("cannot read '{}': {}", path, std::generic_category().message(errno)));
}

LogFile::~LogFile() {
  if (descriptor_ >= 0) ::close(descriptor_);
}

bool LogFile::decompress() {
  gzip_ = GzipContent::open(descriptor_);
  return gzip_ != nullptr;
}

FileStat LogFile::file_stat() const {
  FileStat found = stat_file(descriptor_, "", AT_EMPTY_PATH).value_or(FileStat{});
  if (gzip_) found.bytes = gzip_->bytes();
  return found;
}

std::size_t LogFile::read(std::uint64_t position, std::span<char> buffer) const {
  if (gzip_) return gzip_->read(position, buffer);
  const auto got = ::pread(descriptor_, buffer.data(), buffer.size(), static_cast<off_t>(position));
  return got < 0 ? 0 : static_cast<std::size_t>(got);
}

FileTrace LogFile::trace(std::uint64_t end) const {
  std::array<char, FileTrace::kPartBytes> part{};
  const std::size_t wanted = std::min<std::uint64_t>(end, part.size());
  std::span<const char> bytes(part.data(), read(0, std::span(part).first(wanted)));
  FileTrace trace{.end = bytes.size(), .head = XXH3_64bits(bytes.data(), bytes.size())};
  if (end > part.size() && bytes.size() == part.size()) {
    bytes = bytes.first(read(end - part.size(), part));
    // The end is smaller if the file was truncated in the meantime.
    trace.end = end - part.size() + bytes.size();
  }
  trace.tail = tail_hash(bytes);
  return trace;
}

FileTrace LogFile::present_trace(std::uint64_t position) const {
  const std::uint64_t bytes = file_stat().bytes;
  if (gzip_) return trace(bytes);
  char last = '\0';
  if (bytes > 0) static_cast<void>(read(bytes - 1, {&last, 1}));
  return trace(last == '\0' ? position : std::max(position, bytes));
}

std::optional<std::uint32_t> LogFile::tail_before(std::uint64_t end) const {
  std::array<char, FileTrace::kPartBytes> part{};
  const auto tail = std::span(part).first(std::min<std::uint64_t>(end, part.size()));
  return read(end - tail.size(), tail) == tail.size() ? std::optional(tail_hash(tail))
                                                      : std::nullopt;
}

bool LogFile::holds(const FileTrace& trace) const {
  if (trace.end == 0) return true;
  const FileTrace present = this->trace(trace.end);
  return present.end == trace.end && present.tail == trace.tail &&
         (!trace.head || trace.head == present.head);
}

bool LogFile::holds(const FilePrefix& prefix) const {
  if (prefix.end == 0) return true;
  PrefixHash present;
  present.add_from(*this, prefix.end);
  return present.value() == prefix;
}

bool LogFile::begins_with(const LogFile& other) const {
  constexpr std::uint64_t kComparedMax = std::uint64_t{64} << 10;
  const std::uint64_t bytes = other.file_stat().bytes;
  if (file_stat().bytes < bytes) return false;
  const auto is_same = [&](std::uint64_t from) {
    std::string own(std::min(kComparedMax, bytes), '\0');
    std::string others = own;
    return read(from, own) == own.size() && other.read(from, others) == own.size() && own == others;
  };
  return is_same(0) && is_same(bytes - std::min(kComparedMax, bytes));
}

FileContent LogFile::content() const {
  constexpr std::array<std::pair<std::string_view, FileContent>, 6> kMagicNumbers = {
      {{"\xFF\xFE", FileContent::kUtf16},
       {"\xFE\xFF", FileContent::kUtf16},
       {"LPKSHHRH", FileContent::kJournal},
       {"\x1F\x8B", FileContent::kCompressed},          // gzip
       {"\x28\xB5\x2F\xFD", FileContent::kCompressed},  // zstd
       {"\xFD\x37zXZ", FileContent::kCompressed}}};     // xz
  std::array<char, 8> first{};
  const std::string_view text(first.data(), read(0, first));
  const auto found = std::ranges::find_if(
      kMagicNumbers, [&](const auto& tracked) { return text.starts_with(tracked.first); });
  return found == kMagicNumbers.end() ? FileContent::kText : found->second;
}

bool LogFile::has_data_after(std::uint64_t position) const {
  if (gzip_) return position < gzip_->bytes();
  std::string part(std::size_t{64} << 10, '\0');
  for (;;) {
    // NOLINTNEXTLINE(misc-include-cleaner): unistd.h has SEEK_DATA.
    const off_t data = ::lseek(descriptor_, static_cast<off_t>(position), SEEK_DATA);
    if (data < 0) return false;
    const std::size_t got = read(static_cast<std::uint64_t>(data), part);
    if (got == 0) return false;
    if (part.find_first_not_of('\0') < got) return true;
    position = static_cast<std::uint64_t>(data) + got;
  }
}

}  // namespace lignum::cli
