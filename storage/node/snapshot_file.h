#pragma once

// An image: the state of one group's state machine after one applied entry, in one file.
//
//   image-<index>   header | chunk | chunk | ... | end
//   chunk           length, CRC-32C, then key/value pairs (a pair is never split)
//   end             a chunk of length 0 with the number of pairs
//
// An image is written under a temporary name, synced and renamed, and the directory is synced. So
// it is either complete or missing. The newest kImagesKept images are kept. docs/log_format.md
// describes the bytes.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/io/file.h"

namespace lignum::storage {

inline constexpr std::size_t kImagesKept = 2;
// Name of the file while it is being written.
inline constexpr const char* kImageTemporaryName = "image.tmp";
// A chunk ends when it reaches kImageChunkBytes. A single pair may be larger, up to kImageChunkMax.
inline constexpr std::size_t kImageChunkBytes = std::size_t{64} << 10;
inline constexpr std::size_t kImageChunkMax = std::size_t{16} << 20;

// The group and log position that an image belongs to.
struct ImageInfo {
  GroupId group;
  GroupIncarnation incarnation;
  // The last entry that the state contains, and the group chain and append time at that entry.
  LogId applied;
  Hash128 chain;
  TimeUs append_time = 0;
  friend bool operator==(const ImageInfo&, const ImageInfo&) = default;
};

// Writes one image. May be used on any thread, one at a time. If it is destroyed before finish()
// succeeds, it removes the unfinished file to free the disk space. After a crash, the next create()
// replaces that file.
class ImageWriter {
 public:
  ~ImageWriter();
  ImageWriter(const ImageWriter&) = delete;
  ImageWriter& operator=(const ImageWriter&) = delete;

  // `directory` must outlive the writer.
  [[nodiscard]] static Result<std::unique_ptr<ImageWriter>> create(Directory& directory,
                                                                   const ImageInfo& info);
  // Adds a pair. Keys must be added in ascending order (CHECKed). kTooLarge if the pair exceeds
  // kImageChunkMax. After kIo or kNoSpace, destroy the writer; no image was created.
  [[nodiscard]] Result<void> add(std::string_view key, std::string_view value);
  // Makes the image durable under its name and then removes all images except the newest
  // kImagesKept. If only the removal fails, its error is returned, but the image is durable.
  [[nodiscard]] Result<void> finish();

 private:
  ImageWriter(Directory& directory, std::unique_ptr<File> file, const ImageInfo& info)
      : directory_(directory), file_(std::move(file)), info_(info) {}
  enum class ChunkKind : std::uint8_t { kPairs, kEnd };
  [[nodiscard]] Result<void> write_chunk(ChunkKind kind);
  [[nodiscard]] Result<void> flush_chunk();

  Directory& directory_;
  std::unique_ptr<File> file_;
  ImageInfo info_;
  std::string last_key_;
  std::vector<std::byte> chunk_;
  std::uint32_t image_crc_ = 0;
  std::uint64_t position_ = 0;
  std::uint64_t pairs_ = 0;
  // The file has been renamed to its final name.
  bool named_ = false;
};

// Returns the name of the image that contains the entries up to `index`.
[[nodiscard]] std::string image_name(Index index);

// Returns the index in a name that list_images() returned.
[[nodiscard]] Index image_index(std::string_view name);

// Returns the names of the images in `directory`, newest first.
[[nodiscard]] Result<std::vector<std::string>> list_images(const Directory& directory);

using ImageVisitor = std::function<Result<void>(std::string_view key, std::string_view value)>;

// Verifies an image and calls `visit` for every pair in key order. The views are valid only during
// the call. Each chunk is verified before its pairs are visited, so after a failure some pairs have
// already been visited, and the caller must discard them. kCorrupt names file and byte; errors of
// `visit` are returned.
[[nodiscard]] Result<ImageInfo> read_image(Directory& directory, std::string_view name,
                                           const ImageVisitor& visit);

// The result of check_image().
struct ImageCheck {
  ImageInfo info;
  std::uint64_t file_bytes = 0;
  // Number of bytes from the start of the file that are intact. `damage` describes the problem
  // after them; it is empty if the whole file is intact.
  std::uint64_t good_bytes = 0;
  std::string damage;
};
// Reads the whole image. Damage is reported in the result, not as an error. kUnsupported for
// another version; kIo.
[[nodiscard]] Result<ImageCheck> check_image(Directory& directory, std::string_view name);

// Reads and verifies only the header. Errors as read_image().
[[nodiscard]] Result<ImageInfo> read_image_info(Directory& directory, std::string_view name);

}  // namespace lignum::storage
