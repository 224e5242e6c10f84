#include "net/wire/protocol_detector.h"

#include <algorithm>
#include <cstddef>
#include <cstring>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/wire/message.h"
#include "raft/base/check.h"
#include "raft/base/monotonic_time.h"
#include "raft/base/payload.h"

namespace lignum::net {

Door::Guest Door::guest_of(Bytes first) {
  // Kafka begins with a big-endian length of at most 100 MiB. Lignum begins with 'L', TLS with 22.
  constexpr std::byte kKafkaFirstMax{6};
  if (first.front() <= kKafkaFirstMax) return Guest::kKafka;
  // A hello is shorter than the limit.
  const Guest incomplete = first.size() < kFirstReadBytes ? Guest::kUnknown : Guest::kClient;
  MessageReader reader(MessageLimits::before_handshake());
  while (!first.empty()) {
    const std::span<std::byte> room = reader.prepare();
    const std::size_t count = std::min(room.size(), first.size());
    std::memcpy(room.data(), first.data(), count);
    reader.commit(count);
    first = first.subspan(count);
  }
  const auto next = reader.next();
  if (!next) return Guest::kClient;
  const std::optional<ReceivedMessage>& message = *next;
  if (!message) return incomplete;
  wire::Request request;
  const Bytes header = message->header;
  const bool node = request.ParseFromArray(header.data(), static_cast<int>(header.size())) &&
                    request.has_hello() && request.hello().has_node();
  return node ? Guest::kNode : Guest::kClient;
}

std::span<std::byte> Door::prepare() {
  if (guest_) return guest_->prepare();
  first_.resize(kFirstReadBytes);
  CHECK(filled_ < first_.size());
  return std::span(first_).subspan(filled_);
}

void Door::commit(std::size_t bytes) {
  if (guest_) return guest_->commit(bytes);
  filled_ += bytes;
  if (filled_ == 0) return;
  guest_ = decide_(Bytes(first_).first(filled_));
  if (!guest_) return;
  decide_ = nullptr;
  // It has its own deadlines.
  if (opened_) static_cast<void>(guest_->on_tick(*opened_));
  pass_on(Bytes(first_).first(filled_));
  first_ = std::vector<std::byte>();
  if (draining_) guest_->drain();
}

void Door::pass_on(Bytes first) {
  while (!first.empty()) {
    const std::span<std::byte> room = guest_->prepare();
    const std::size_t count = std::min(room.size(), first.size());
    std::memcpy(room.data(), first.data(), count);
    guest_->commit(count);
    first = first.subspan(count);
  }
}

void Door::release_idle() {
  if (guest_) guest_->release_idle();
}

bool Door::on_tick(Moment now) {
  if (guest_) return guest_->on_tick(now);
  if (!opened_) opened_ = now;
  late_ = now - *opened_ >= kHelloDeadline;
  return late_;
}

void Door::drain() {
  draining_ = true;
  if (guest_) guest_->drain();
}

bool Door::finished() const { return guest_ ? guest_->finished() : draining_; }

void Door::close() {
  if (guest_) guest_->close();
}

}  // namespace lignum::net
