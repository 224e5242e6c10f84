#pragma once

// Reads and atomically replaces the small files of logctl, such as its configuration file and
// cursor files.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "raft/base/error.h"

namespace lignum::cli {

// Returns the file content, or nothing if the file does not exist. kIo names the path. Returns
// kTooLarge above `bytes_max`, which must be a multiple of 1 MiB.
[[nodiscard]] Result<std::optional<std::string>> read_text_file(
    const std::string& path, std::size_t bytes_max = std::size_t{1} << 20);

// kIo if the path exists and is not a regular file.
[[nodiscard]] Result<void> require_regular_file(const std::string& path);

// Checks whether replace_text_file() would succeed now, by creating and removing a temporary file
// next to `path`. Returns kIo, with the reason, if it would not.
[[nodiscard]] Result<void> check_replaceable(const std::string& path);

// Who may read a file: all users, or only its owner.
enum class FileReaders : std::uint8_t { kAll, kOwner };

// Replaces the file atomically: after a crash it has the old text or the new one. The directory
// must exist. kIo if the path is not a regular file.
[[nodiscard]] Result<void> replace_text_file(const std::string& path, std::string_view text,
                                             FileReaders readers = FileReaders::kAll);

// True if the file exists and other users may read it.
[[nodiscard]] bool is_readable_by_others(const std::string& path);

// Returns the cursor, or nothing if there is no file. Returns kCorrupt if the file contains
// anything but a cursor and a newline; the message names the file, the position and the next step.
// Returns kIo if it cannot be read.
[[nodiscard]] Result<std::optional<std::string>> load_cursor(const std::string& path);
// kIo if store_cursor() would fail. Does not change the file.
[[nodiscard]] Result<void> check_cursor_writable(const std::string& path);
[[nodiscard]] Result<void> store_cursor(const std::string& path, std::string_view cursor);

}  // namespace lignum::cli
