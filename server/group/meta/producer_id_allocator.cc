#include "server/group/meta/producer_id_allocator.h"

#include <cstdint>
#include <expected>
#include <optional>
#include <utility>
#include <variant>

#include "raft/base/buggify.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/group/requests.h"
#include "server/state/meta/meta_state.h"

namespace lignum::server {

void ProducerIdAllocator::allocate(MonotonicTime deadline, Reply<ProducerId> reply) {
  if (waiting_.size() >= kWaitingMax) {
    return reply(refuse(Errc::kOverloaded, "too many producers are waiting for an id; retry"));
  }
  waiting_.push_back(std::move(reply));
  serve_waiting();
  reserve_block(deadline);
}

void ProducerIdAllocator::on_leadership_lost(const Refusal& refusal) {
  left_ = 0;
  fail_waiting(refusal);
}

void ProducerIdAllocator::fail_waiting(const Refusal& refusal) {
  for (auto& reply : std::exchange(waiting_, {})) reply(std::unexpected(refusal));
}

void ProducerIdAllocator::reserve_block(std::optional<MonotonicTime> deadline) {
  if (waiting_.empty() || reserving_) return;
  reserving_ = true;
  hooks_.propose(encode_allocate_producers(buggify(Buggify::kServerProducerBlock) ? 1 : kBlockSize),
                 deadline, [this](const std::expected<Done, Refusal>& outcome) {
                   reserving_ = false;
                   if (!outcome) return fail_waiting(outcome.error());
                   const auto* block = std::get_if<ProducersAllocated>(&state_.last_outcome());
                   CHECK(block != nullptr);
                   left_ = block->count;
                   next_ = block->first;
                   serve_waiting();
                   // More clients may be waiting than one block can serve.
                   reserve_block(std::nullopt);
                 });
}

void ProducerIdAllocator::serve_waiting() {
  // Discard the rest of the block if another leader has since allocated a newer one. Shards track
  // only the highest evicted id, so after evicting an id of the newer block they would refuse
  // these.
  if (next_.value() + left_ * kIdsPerProducer != state_.next_producer().value()) left_ = 0;
  while (left_ > 0 && !waiting_.empty()) {
    --left_;
    const auto pick = static_cast<std::int64_t>(hooks_.pick() % kIdsPerProducer);
    const ProducerId id(next_.value() + pick);
    next_ = ProducerId(next_.value() + kIdsPerProducer);
    Reply<ProducerId> reply = std::move(waiting_.front());
    waiting_.pop_front();
    reply(id);
  }
}

}  // namespace lignum::server
