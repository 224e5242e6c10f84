#pragma once

// The input of `logctl append`: files and standard input, and descriptions of positions in them for
// error messages. An item is one unit of the input, usually a line.

#include <atomic>
#include <cstddef>
#include <string>
#include <string_view>

#include "net/ingest/item_reader.h"
#include "raft/base/error.h"

namespace lignum::cli {

// Cancels blocked reads of an InputFile from any thread. After ring(), all later reads fail too.
class ReadCanceler {
 public:
  ReadCanceler();
  ~ReadCanceler();
  ReadCanceler(const ReadCanceler&) = delete;
  ReadCanceler& operator=(const ReadCanceler&) = delete;

  void ring() const;
  // Becomes readable after ring().
  [[nodiscard]] int descriptor() const { return descriptor_; }

 private:
  int descriptor_;
};

// An input file, or standard input for "-", which is not closed. Used by one thread.
class InputFile {
 public:
  explicit InputFile(std::string name) : name_(std::move(name)) {}
  ~InputFile();
  InputFile(const InputFile&) = delete;
  InputFile& operator=(const InputFile&) = delete;

  // kIo names the file.
  [[nodiscard]] Result<void> open();
  // Reads at most `bytes` and returns the number read, or 0 at the end. Blocks until input is
  // available. Returns kCancelled after ReadCanceler::ring().
  [[nodiscard]] Result<std::size_t> read(char* buffer, std::size_t bytes) const;
  [[nodiscard]] bool is_terminal() const;
  // Makes a waiting read() return as at the end of the input once `interrupted` becomes true.
  void stop_when(const std::atomic<bool>& interrupted) { interrupted_ = &interrupted; }
  // While `reports` is true, read() fails with kTimeout after 100 ms without input, and can be
  // called again.
  void report_silence(bool reports) { reports_silence_ = reports; }
  // Sets the alarm that cancels read(); null removes it. `alarm` must outlive its use here.
  void stop_at(const ReadCanceler* alarm) { alarm_ = alarm; }

 private:
  std::string name_;
  int descriptor_ = -1;
  const std::atomic<bool>* interrupted_ = nullptr;
  const ReadCanceler* alarm_ = nullptr;
  bool reports_silence_ = false;
};

// True for a pipe or a socket; false if the file does not exist.
[[nodiscard]] bool is_pipe(const std::string& file);
[[nodiscard]] bool is_regular_file(const std::string& file);

// "lines 3 to 5 of standard input", "item 7 of events".
[[nodiscard]] std::string describe_range(std::string_view file, ingest::InputFormat format,
                                         std::size_t first, std::size_t last);

// Quotes `text` for a shell if necessary: 'it'\''s'.
[[nodiscard]] std::string shell_quote(std::string_view text);

// A position in the input. Items count from 1; 0 means the entire file.
struct InputPosition {
  std::string file;
  std::size_t item = 0;
  ingest::InputFormat format = ingest::InputFormat::kLines;

  // "events.ndjson: line 3", "standard input: item 7", "events.ndjson".
  [[nodiscard]] std::string describe() const;
  // Says how to append the rest to `stream`, from this item on: a command for a file, a sentence
  // for standard input.
  [[nodiscard]] std::string resume_hint(std::string_view stream) const;
};

// Buffers the input from a pipe until a node is reachable, so that the writer does not block.
//
// Holds at most kBytesMax; after that the pipe fills up and the writer blocks. Not thread-safe.
class ReadAhead {
 public:
  static constexpr std::size_t kBytesMax = std::size_t{32} << 20;

  // `input` must be open and outlive this object.
  explicit ReadAhead(InputFile& input) : input_(input) {}

  // Reads until `alarm` rings, the input ends or fails, or the buffer is full.
  void read_until(const ReadCanceler& alarm);
  // The input has ended or failed.
  [[nodiscard]] bool ended() const { return ended_; }

  // As InputFile::read(), but returns the bytes that were read ahead first.
  [[nodiscard]] Result<std::size_t> read(char* buffer, std::size_t bytes);

 private:
  InputFile& input_;
  std::string bytes_;
  std::size_t given_ = 0;
  bool ended_ = false;
};

}  // namespace lignum::cli
