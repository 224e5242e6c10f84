#include "server/peer/outbound_session.h"

#include <algorithm>
#include <cstddef>
#include <iterator>
#include <span>
#include <utility>
#include <variant>
#include <vector>

#include "net/peer/peer_codec.h"
#include "net/peer/peer_message.h"
#include "net/peer/repair_messages.h"
#include "net/peer/snapshot_messages.h"
#include "net/proto/client.pb.h"
#include "net/proto/parse_proto.h"
#include "net/wire/message_framing.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/messages.h"

namespace lignum::server {

namespace {

// Limit for the bytes that are sent together. More would delay a heartbeat queued right after.
constexpr std::size_t kLeavingBytes = std::size_t{64} << 10;

bool is_bulk(const net::PeerMessage& message) {
  if (const auto* raft = std::get_if<raft::Message>(&message.body)) {
    const auto* append = std::get_if<raft::AppendEntries>(&raft->body);
    return append != nullptr && !append->entries.empty();
  }
  return std::holds_alternative<net::SnapshotLogChunk>(message.body) ||
         std::holds_alternative<net::SnapshotFileChunk>(message.body) ||
         std::holds_alternative<net::RepairReply>(message.body) ||
         std::holds_alternative<net::RepairSnapshotFile>(message.body);
}

}  // namespace

bool PeerQueue::push(const net::PeerMessage& message) {
  net::EncodedPeerMessage encoded = net::encode_peer_message(message);
  std::size_t bytes = encoded.head.size();
  for (const Payload& each : encoded.payload) bytes += each.size();
  const bool bulk = is_bulk(message);
  MessageQueue& line = bulk ? bulk_ : urgent_;
  if (line.bytes + bytes > (bulk ? kBulkBytesMax : kUrgentBytesMax)) return false;
  std::vector<Payload> buffers;
  buffers.reserve(1 + encoded.payload.size());
  buffers.emplace_back(std::move(encoded.head));
  std::ranges::move(encoded.payload, std::back_inserter(buffers));
  line.bytes += bytes;
  line.messages.push_back(std::move(buffers));
  refill();
  return true;
}

void PeerQueue::refill() {
  while (leaving_bytes_ < kLeavingBytes) {
    MessageQueue& line = urgent_.messages.empty() ? bulk_ : urgent_;
    if (line.messages.empty()) return;
    for (Payload& buffer : line.messages.front()) {
      leaving_bytes_ += buffer.size();
      line.bytes -= buffer.size();
      leaving_.push_back(std::move(buffer));
    }
    line.messages.pop_front();
  }
}

std::size_t PeerQueue::output(std::span<Bytes> buffers) const {
  const std::size_t count = std::min(leaving_.size(), buffers.size());
  for (std::size_t i = 0; i < count; ++i) buffers[i] = leaving_[i].bytes();
  if (count > 0) buffers[0] = buffers[0].subspan(sent_);
  return count;
}

void PeerQueue::sent(std::size_t bytes) {
  sent_ += bytes;
  leaving_bytes_ -= bytes;
  while (!leaving_.empty() && sent_ >= leaving_.front().size()) {
    sent_ -= leaving_.front().size();
    leaving_.pop_front();
  }
  CHECK(!leaving_.empty() || sent_ == 0);
  refill();
}

OutboundSession::OutboundSession(const wire::Request& hello, PeerQueue& queue, Callbacks callbacks)
    : queue_(&queue),
      callbacks_(std::move(callbacks)),
      hello_(net::encode_message(hello, {})),
      reader_(net::MessageLimits{}) {}

void OutboundSession::release_idle() {
  if (reader_.at_boundary()) reader_.release();
}

bool OutboundSession::advance() {
  while (!broken_) {
    const auto next = reader_.next();
    if (!next) {
      refuse(next.error());
      break;
    }
    const auto& message = *next;
    if (!message) return false;
    wire::Response response;
    const Bytes header = message->header;
    if (!parse_proto(response, header)) {
      refuse(Error(Errc::kProtocol, "malformed reply to the hello"));
    } else if (response.has_failure()) {
      refuse(Error(static_cast<Errc>(response.failure().code()), response.failure().message()));
    } else {
      if (!std::exchange(welcome_, true)) callbacks_.welcome(response.hello());
    }
  }
  return false;
}

void OutboundSession::refuse(const Error& why) {
  broken_ = true;
  callbacks_.refused(why);
}

std::size_t OutboundSession::output(std::span<Bytes> buffers) const {
  if (sent_ < hello_.size()) {
    if (buffers.empty()) return 0;
    buffers[0] = Bytes(hello_).subspan(sent_);
    return 1;
  }
  return welcome_ && queue_ != nullptr ? queue_->output(buffers) : 0;
}

void OutboundSession::sent(std::size_t bytes) {
  if (sent_ < hello_.size()) {
    sent_ += bytes;
  } else {
    queue_->sent(bytes);
  }
}

bool OutboundSession::on_tick(MonotonicTime now) {
  if (!opened_) opened_ = now;
  return !welcome_ && now - *opened_ >= kHelloDeadline;
}

}  // namespace lignum::server
