#include "cli/agent/journal_reader.h"

#include <fmt/format.h>
#include <systemd/sd-journal.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <charconv>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <cstring>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <system_error>

#include "cli/agent/log_file.h"
#include "net/client/client.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/text/encoding.h"

namespace lignum::cli {

namespace {

std::uint64_t number_at(std::span<const char> bytes, std::size_t offset) {
  std::uint64_t number = 0;
  for (std::size_t i = sizeof(number); i > 0; --i) {
    number = (number << 8U) | static_cast<unsigned char>(bytes[offset + i - 1]);
  }
  return number;
}

std::string id_at(std::span<const char> bytes, std::size_t offset) {
  constexpr std::size_t kIdBytes = 16;
  return encode_hex(std::string_view(bytes.subspan(offset, kIdBytes)));
}

// A cursor is text: s=NUMBERING;i=NUMBER;b=BOOT;m=MICROSECONDS;t=TIME;x=HASH. `name`: such as
// ";i=".
std::string_view cursor_part(std::string_view cursor, std::string_view name) {
  const std::size_t begin = cursor.find(name);
  CHECK(begin != std::string_view::npos);
  cursor.remove_prefix(begin + name.size());
  return cursor.substr(0, cursor.find(';'));
}

std::uint64_t from_hex(std::string_view digits) {
  std::uint64_t number = 0;
  const auto [rest, error] =
      std::from_chars(digits.data(), digits.data() + digits.size(), number, 16);
  CHECK(error == std::errc{});
  return number;
}

std::string error_text(int result) { return std::generic_category().message(-result); }

}  // namespace

bool JournalEntry::has(std::string_view name) const {
  return std::ranges::find(fields, name, &Field::name) != fields.end();
}

std::string_view JournalEntry::value(std::string_view name) const {
  const auto found = std::ranges::find(fields, name, &Field::name);
  return found == fields.end() ? std::string_view() : std::string_view(found->value);
}

Result<JournalHeader> read_journal_header(const std::string& path) {
  constexpr std::string_view kSignature = "LPKSHHRH";
  constexpr std::size_t kState = 16;
  constexpr char kArchived = 2;
  constexpr std::size_t kFileId = 24;
  constexpr std::size_t kNumbering = 72;
  constexpr std::size_t kLastNumber = 160;
  constexpr std::size_t kFirstTime = 184;
  std::array<char, 208> bytes{};
  TRY_ASSIGN(file, LogFile::open(path));
  if (file.read(0, bytes) != bytes.size() ||
      std::string_view(bytes.data(), kSignature.size()) != kSignature) {
    return fail(Errc::kCorrupt, fmt::format("'{}' is not a journal file", path));
  }
  return JournalHeader{
      .id = id_at(bytes, kFileId),
      .numbering = id_at(bytes, kNumbering),
      .last_number = number_at(bytes, kLastNumber),
      .first_time = wall_time(static_cast<std::int64_t>(number_at(bytes, kFirstTime))),
      .is_archived = bytes[kState] == kArchived};
}

void JournalReader::Close::operator()(sd_journal* journal) const { ::sd_journal_close(journal); }

Result<JournalReader> JournalReader::open(const std::string& path, const JournalHeader& header,
                                          std::uint64_t number) {
  sd_journal* opened = nullptr;
  std::array<const char*, 2> paths = {path.c_str(), nullptr};
  const int result = ::sd_journal_open_files(&opened, paths.data(), 0);
  if (result < 0) {
    const Errc code = result == -ENOENT ? Errc::kNotFound : Errc::kIo;
    return fail(code, fmt::format("cannot read the journal '{}': {}", path, error_text(result)));
  }
  JournalReader reader{Handle(opened)};
  // Checks the header after opening, because the file may have been renamed just before.
  const auto present = read_journal_header(path);
  if (!present || present->id != header.id) {
    return fail(Errc::kNotFound, fmt::format("'{}' was renamed", path));
  }
  CHECK(::sd_journal_set_data_threshold(opened, kValueBytesMax) >= 0);
  const std::string cursor = fmt::format("s={};i={:x}", header.numbering, number);
  CHECK(::sd_journal_seek_cursor(opened, cursor.c_str()) >= 0);
  return reader;
}

std::optional<WallTime> JournalReader::next_time() {
  if (next_time_) return next_time_;
  std::uint64_t time = 0;
  // An error is treated as the end of the file.
  if (::sd_journal_next(journal_.get()) <= 0) return std::nullopt;
  if (::sd_journal_get_realtime_usec(journal_.get(), &time) < 0) return std::nullopt;
  next_time_ = wall_time(static_cast<std::int64_t>(time));
  return next_time_;
}

JournalEntry JournalReader::take() {
  CHECK(next_time_.has_value());
  JournalEntry entry{.time = *next_time_, .fields = {}};
  next_time_.reset();
  char* text = nullptr;
  CHECK(::sd_journal_get_cursor(journal_.get(), &text) >= 0);
  const std::unique_ptr<char, decltype(&std::free)> cursor(text, &std::free);
  entry.number = from_hex(cursor_part(text, ";i="));
  entry.boot = cursor_part(text, ";b=");
  entry.since_boot_us = from_hex(cursor_part(text, ";m="));
  entry.hash = cursor_part(text, ";x=");
  const void* data = nullptr;
  std::size_t bytes = 0;
  ::sd_journal_restart_data(journal_.get());
  while (::sd_journal_enumerate_available_data(journal_.get(), &data, &bytes) > 0) {
    const std::string_view field(static_cast<const char*>(data), bytes);
    const std::size_t equals = field.find('=');
    if (equals == std::string_view::npos) continue;
    entry.fields.push_back({.name = std::string(field.substr(0, equals)),
                            .value = std::string(field.substr(equals + 1))});
  }
  return entry;
}

}  // namespace lignum::cli
