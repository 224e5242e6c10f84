#include "net/wire/protocol_detector.h"

#include <algorithm>
#include <cstddef>
#include <cstring>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/proto/parse_proto.h"
#include "net/wire/message_framing.h"
#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"

namespace lignum::net {

ProtocolDetector::PeerKind ProtocolDetector::detect_peer(Bytes first) {
  // Kafka begins with a big-endian length of at most 100 MiB. Lignum begins with 'L', TLS with 22.
  constexpr std::byte kKafkaFirstMax{6};
  if (first.front() <= kKafkaFirstMax) return PeerKind::kKafka;
  // A hello is shorter than the limit.
  const PeerKind incomplete =
      first.size() < kFirstReadBytes ? PeerKind::kUnknown : PeerKind::kClient;
  MessageReader reader(MessageLimits::before_handshake());
  while (!first.empty()) {
    const std::span<std::byte> space = reader.prepare();
    const std::size_t count = std::min(space.size(), first.size());
    std::memcpy(space.data(), first.data(), count);
    reader.commit(count);
    first = first.subspan(count);
  }
  const auto next = reader.next();
  if (!next) return PeerKind::kClient;
  const std::optional<ReceivedMessage>& message = *next;
  if (!message) return incomplete;
  wire::Request request;
  const Bytes header = message->header;
  const bool node =
      parse_proto(request, header) && request.has_hello() && request.hello().has_node();
  return node ? PeerKind::kNode : PeerKind::kClient;
}

std::span<std::byte> ProtocolDetector::prepare() {
  if (inner_) return inner_->prepare();
  first_.resize(kFirstReadBytes);
  CHECK(filled_ < first_.size());
  return std::span(first_).subspan(filled_);
}

void ProtocolDetector::commit(std::size_t bytes) {
  if (inner_) return inner_->commit(bytes);
  filled_ += bytes;
  if (filled_ == 0) return;
  inner_ = decide_(Bytes(first_).first(filled_));
  if (!inner_) return;
  decide_ = nullptr;
  // It has its own deadlines.
  if (opened_) static_cast<void>(inner_->on_tick(*opened_));
  forward_first_bytes(Bytes(first_).first(filled_));
  first_ = std::vector<std::byte>();
  if (draining_) inner_->drain();
}

void ProtocolDetector::forward_first_bytes(Bytes first) {
  while (!first.empty()) {
    const std::span<std::byte> space = inner_->prepare();
    const std::size_t count = std::min(space.size(), first.size());
    std::memcpy(space.data(), first.data(), count);
    inner_->commit(count);
    first = first.subspan(count);
  }
}

void ProtocolDetector::release_idle() {
  if (inner_) inner_->release_idle();
}

bool ProtocolDetector::on_tick(MonotonicTime now) {
  if (inner_) return inner_->on_tick(now);
  if (!opened_) opened_ = now;
  late_ = now - *opened_ >= kHelloDeadline;
  return late_;
}

void ProtocolDetector::drain() {
  draining_ = true;
  if (inner_) inner_->drain();
}

bool ProtocolDetector::finished() const { return inner_ ? inner_->finished() : draining_; }

void ProtocolDetector::close() {
  if (inner_) inner_->close();
}

}  // namespace lignum::net
