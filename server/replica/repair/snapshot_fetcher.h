#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "net/peer/repair_messages.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "storage/io/file.h"
#include "storage/log/log_position.h"
#include "storage/node/snapshot_file_transfer.h"

namespace lignum::server {

// Fetches an image of the group's state from a sound member. Needed if no member has the lost
// entries of a log any more, or if no state on this node reaches the beginning of the log
// (net/peer/repair_messages.h, docs/design/0007-repair-of-damaged-ranges.md).
//
//     begin ─► ask a member ─► piece ─► staged ─┐     complete and verified ─► done(its position)
//                 ▲    ▲                        │
//                 │    └────────────────────────┘     no member has an image ─► done(nothing)
//                 └── no image, or no reply: the next member
//
// The image is written to the file image.part. It becomes a real image when the log has reached its
// entry (storage/node/snapshot_file_transfer.h); until then it has no effect. Owned by a
// LogRepairer, on the group's lane.
class RepairImageFetch {
 public:
  // How long to wait for a reply, and how often one member is asked.
  static constexpr std::uint32_t kAnswerTicks = 10;
  static constexpr std::uint32_t kTriesMax = 3;

  struct Parts {
    GroupId group;
    GroupIncarnation incarnation;
    ReplicaId self;
    // The newest recovery from a lost quorum that this replica knows.
    std::uint64_t recovery = 0;
    Ports& ports;
    // Opens the directory of the group's images. Runs on the background pool.
    std::function<Result<std::shared_ptr<storage::Directory>>()> directory;
    // Runs work on that pool, one piece at a time. `then` is not called if the owner stops first.
    std::function<void(Work, std::function<void(const Result<void>&)> then)> run;
    // One of these is called once for each begin(), never during it. `failed`: the image cannot be
    // stored on this node (kNoSpace, kIo).
    std::function<void(const std::optional<storage::LogMark>&)> done;
    std::function<void(const Error&)> failed;
  };
  explicit RepairImageFetch(Parts parts);

  // Fetches an image at entry `least` or later. `peers` must not be empty. Precondition: not
  // under_way().
  void begin(std::vector<ReplicaId> peers, Index least);
  [[nodiscard]] bool under_way() const { return !peers_.empty(); }
  void receive(const net::RepairImage& piece);
  void tick();

 private:
  // The data that the pool works on.
  struct Staged {
    std::shared_ptr<storage::Directory> directory;
    std::unique_ptr<storage::StagedImage> image;
    // The position of the image. Set when it is complete.
    std::optional<storage::LogMark> mark;
  };

  void ask();
  void ask_next();
  void drop();
  void end(const std::optional<storage::LogMark>& mark);
  void add(const net::RepairImage& piece);
  [[nodiscard]] static Result<void> add_on_pool(const Parts& parts, Index least, Staged& staged,
                                                const net::RepairImage& piece);

  const Parts parts_;
  std::vector<ReplicaId> peers_;
  std::size_t peer_ = 0;
  Index least_;
  std::uint64_t number_ = 0;
  // Number of the first request to the member that is asked now.
  std::uint64_t first_number_ = 0;
  std::uint32_t tries_ = 0;
  // Empty if no reply is expected.
  std::optional<std::uint32_t> ticks_left_;
  // The image that is being received, and the number of bytes received.
  std::optional<LogId> image_;
  std::uint64_t bytes_ = 0;
  std::shared_ptr<Staged> staged_;
};

}  // namespace lignum::server
