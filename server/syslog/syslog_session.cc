#include "server/syslog/syslog_session.h"

#include <fmt/format.h>

#include <charconv>
#include <cstddef>
#include <memory>
#include <optional>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "net/wire/resource_budget.h"
#include "net/wire/session.h"
#include "raft/base/check.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "server/settings/options.h"
#include "server/syslog/framer.h"
#include "server/syslog/message_parser.h"
#include "server/syslog/receiver_context.h"

namespace lignum::server::syslog {

namespace {

// `peer` is an IP address without brackets, a colon and a port.
HostPort sender_of(std::string_view peer) {
  const std::size_t colon = peer.rfind(':');
  HostPort sender{.host = canonical_address(peer.substr(0, colon))};
  std::from_chars(peer.data() + colon + 1, peer.data() + peer.size(), sender.port);
  return sender;
}

}  // namespace

class SyslogSession::Waker {
 public:
  explicit Waker(MoveOnlyFunction<void()> wake) : wake_(std::move(wake)) {}

  void wake() EXCLUDES(mutex_) {
    const MutexLock lock(mutex_);
    if (wake_) wake_();
  }
  void detach() EXCLUDES(mutex_) {
    const MutexLock lock(mutex_);
    wake_ = nullptr;
  }

 private:
  Mutex mutex_;
  MoveOnlyFunction<void()> wake_ GUARDED_BY(mutex_);
};

SyslogSession::SyslogSession(const ReceiverContext& context, const net::ConnectionInfo& info,
                             MoveOnlyFunction<void()> wake)
    : context_(context),
      sender_(sender_of(info.peer)),
      account_{.name = sender_.host, .direction = net::Account::Direction::kConnection},
      waker_(std::make_shared<Waker>(std::move(wake))),
      refused_(!context.admits(sender())),
      decoder_(context.stream, fmt::format("{}-{:x}", info.peer, to_micros(context.now()))) {
  // After the wake, the connection calls charge_buffers(), which ends an evicted session.
  if (!refused_)
    lease_ = context.connections.admit(sender_.host, [waker = waker_] { waker->wake(); });
  if (!refused_ && !lease_) {
    context.note_refusal(sender(),
                         "too many syslog connections; raise limits.connections_per_user");
    refused_ = true;
  }
  ++(refused_ ? context.counters.refused_connections : context.counters.connections);
}

std::span<std::byte> SyslogSession::prepare() {
  input_.resize(kReadBytes);
  return input_;
}

void SyslogSession::commit(std::size_t bytes) {
  framer_.append({reinterpret_cast<const char*>(input_.data()), bytes});
  if (lease_) lease_->touch();
  received_ = true;
  quiet_ = false;
  flushes_ = false;
}

void SyslogSession::release_idle() {
  input_ = std::vector<std::byte>();
  framer_.shrink();
}

bool SyslogSession::fill_chunk() {
  const ParseOptions options = context_.parse_options(sender_.host);
  while (chunk_.bytes < kChunkBytes) {
    std::optional<Frame> frame = framer_.next();
    if (!frame && std::exchange(flushes_, false)) frame = framer_.finish();
    if (!frame) break;
    decoder_.decode(*frame, options, chunk_);
  }
  return !chunk_.messages.empty();
}

bool SyslogSession::advance() {
  while (!closed_) {
    if (!reservation_) {
      if (!fill_chunk()) break;
      auto memory = context_.queue.pool().acquire(account_, chunk_.bytes,
                                                  [waker = waker_] { waker->wake(); });
      // The smallest queue holds the largest chunk.
      CHECK(memory.has_value());
      reservation_ = *std::move(memory);
    }
    if (!reservation_->ready()) break;
    context_.queue.push(account_,
                        {.chunk = std::exchange(chunk_, {}), .memory = *std::move(reservation_)});
    reservation_.reset();
  }
  return false;
}

bool SyslogSession::on_tick(MonotonicTime now) {
  // A session that is not reading cannot tell whether the sender has paused.
  quiet_ = !std::exchange(received_, reservation_.has_value()) && !reservation_;
  if (!quiet_) quiet_since_ = now;
  flushes_ = framer_.awaits_delimiter() && now - quiet_since_ >= kDelimiterWait;
  if (flushes_ || finished()) waker_->wake();
  return refused_;
}

std::size_t SyslogSession::buffer_bytes() const {
  return sizeof(*this) + input_.capacity() + framer_.buffer_bytes() + decoder_.buffer_bytes() +
         chunk_.bytes;
}

bool SyslogSession::charge_buffers(std::size_t bytes) {
  if (!lease_ || lease_->charge_buffers(bytes)) return true;
  context_.note_refusal(sender(),
                        lease_->is_evicted()
                            ? "closed to make room for another syslog sender; raise "
                              "limits.connections_per_user or limits.memory"
                            : "no memory for the connection's buffers; raise limits.memory");
  return false;
}

void SyslogSession::close() {
  if (std::exchange(closed_, true)) return;
  waker_->detach();
  if (refused_) return;
  lease_.reset();
  reservation_.reset();
  flushes_ = true;
  while (fill_chunk()) context_.queue.force(account_, std::exchange(chunk_, {}));
  --context_.counters.connections;
}

}  // namespace lignum::server::syslog
