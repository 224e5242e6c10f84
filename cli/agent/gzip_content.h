#pragma once

// Reads the text of a gzip file by position, so that the agent can treat a rotated and compressed
// log like any other. It needs no temporary file, for which the agent may have no space.

#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <string>

namespace lignum::cli {

// The uncompressed content of a gzip file that no longer changes. Uses about 200 KiB of memory.
//
// gzip can only be read forwards, so going back means starting again. The agent's reads avoid that
// cost: both ends of the content are cached for its traces, one cursor serves its lines, and
// another follows for the hashes of their positions. Used by one thread.
class GzipContent {
 public:
  // Decompresses the whole file once, to measure and verify it. Returns null if it is not gzip, or
  // is incomplete, corrupt or unreadable. `descriptor` must stay open while the result is used.
  [[nodiscard]] static std::unique_ptr<GzipContent> open(int descriptor);
  ~GzipContent();

  [[nodiscard]] std::uint64_t bytes() const { return bytes_; }
  // Like LogFile::read().
  [[nodiscard]] std::size_t read(std::uint64_t position, std::span<char> buffer);

 private:
  class Cursor;
  explicit GzipContent(int descriptor);
  // Returns the cursor that reaches `position` with the least work.
  [[nodiscard]] Cursor& cursor_for(std::uint64_t position);

  const int descriptor_;
  std::uint64_t bytes_ = 0;
  std::string head_;
  std::string tail_;
  std::array<std::unique_ptr<Cursor>, 2> cursors_;
};

}  // namespace lignum::cli
