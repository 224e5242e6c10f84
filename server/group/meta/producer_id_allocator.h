#pragma once

// Hands out the ids of idempotent producers on the metadata leader. Like Kafka's controller, it
// reserves them in blocks, so that most requests need no Raft entry.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <utility>

#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/group/requests.h"

namespace lignum::server {

class MetaState;

// Owned by the MetaGroup, and called on its reactor.
class ProducerIdAllocator {
 public:
  // Number of producer ids reserved at a time. Ids that remain at a restart are never used.
  static constexpr std::uint32_t kBlockSize = 1000;
  // Maximum number of allocate() calls that wait for the next block.
  static constexpr std::size_t kWaitingMax = 10'000;

  // The functions that the metadata group provides.
  struct Hooks {
    // Proposes a command, and replies when it is applied. The deadline is absent if it is not that
    // of a client.
    CopyableFunction<void(Payload, std::optional<MonotonicTime> deadline, Reply<Done>)> propose;
    // Returns a number that differs between two runs that start from copies of one data directory.
    CopyableFunction<std::uint64_t()> pick;
  };

  // `state` must outlive this object.
  ProducerIdAllocator(const MetaState& state, Hooks hooks)
      : state_(state), hooks_(std::move(hooks)) {}

  // Replies with a new id. Fails with kOverloaded if kWaitingMax calls are waiting, or with the
  // error of the proposal. Leader only.
  void allocate(MonotonicTime deadline, Reply<ProducerId> reply);
  // Discards the rest of the block, and fails the waiting calls with `refusal`.
  void on_leadership_lost(const Refusal& refusal);
  [[nodiscard]] std::size_t waiting() const { return waiting_.size(); }

 private:
  void serve_waiting();
  void fail_waiting(const Refusal& refusal);
  // Proposes the next block if calls are waiting, unless a proposal is in flight.
  void reserve_block(std::optional<MonotonicTime> deadline);

  const MetaState& state_;
  const Hooks hooks_;
  // Ids from this one on are reserved for `left_` producers.
  ProducerId next_{0};
  std::uint32_t left_ = 0;
  bool reserving_ = false;
  std::deque<Reply<ProducerId>> waiting_;
};

}  // namespace lignum::server
