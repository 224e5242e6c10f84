#include "net/wire/session_resources.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <utility>

#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"

namespace lignum::net {

SessionResources::SessionResources(const Budgets& budgets, CopyableFunction<void()> wake)
    : budgets_(budgets), wake_(std::make_shared<CopyableFunction<void()>>(std::move(wake))) {}

Result<void> SessionResources::set_identity(Identity identity) {
  if (identity == identity_) return {};
  Grant connection;
  if (identity.kind == Identity::Kind::kUser) {
    TRY_ASSIGN(connection_grant, budgets_.connections.try_acquire({.name = identity.name}, 1));
    connection = std::move(connection_grant);
  }
  connection_ = std::move(connection);
  identity_ = std::move(identity);
  buffers_.reset();
  return {};
}

const Budget& SessionResources::memory() const {
  return is(Identity::Kind::kInternal) ? budgets_.internal_memory : budgets_.memory;
}

Result<bool> SessionResources::reserve(Account::Direction direction, std::size_t bytes) {
  if (!request_) {
    const Budget& pool = memory();
    const Account account{.name = identity_.name, .direction = direction};
    if (is(Identity::Kind::kInternal) && pool.usage().held <= pool.options().units) {
      TRY_ASSIGN(grant, pool.try_acquire(account, 0));
      grant.overdraw(bytes);
      request_ = std::move(grant);
    } else {
      TRY_ASSIGN(grant, pool.acquire(account, bytes, [wake = wake_] { (*wake)(); }));
      request_ = std::move(grant);
    }
  }
  waiting_ = !request_->ready();
  return !waiting_;
}

bool SessionResources::has_waited(MonotonicTime now, Duration limit) {
  if (!request_ || request_->ready()) return false;
  if (!waiting_since_) waiting_since_ = now;
  return now - *waiting_since_ >= limit;
}

Grant SessionResources::take() {
  waiting_ = false;
  waiting_since_.reset();
  Grant grant = request_ ? *std::move(request_) : Grant();
  request_.reset();
  return grant;
}

void SessionResources::hold_reply(std::shared_ptr<Grant> memory, std::size_t bytes,
                                  std::uint64_t end) {
  replies_.push_back({.memory = std::move(memory), .bytes = bytes, .end = end});
  reply_bytes_ += bytes;
}

void SessionResources::sent(std::uint64_t position) {
  while (!replies_.empty() && replies_.front().end <= position) {
    reply_bytes_ -= replies_.front().bytes;
    replies_.pop_front();
  }
}

std::size_t SessionResources::uncovered(std::size_t output_bytes) const {
  return output_bytes - std::min(output_bytes, reply_bytes_);
}

bool SessionResources::charge_buffers(std::size_t bytes) {
  // Login slots cover the first kind, and the second has one connection for each node.
  if (is(Identity::Kind::kUnauthenticated) || is(Identity::Kind::kInternal)) return true;
  buffer_bytes_ = bytes;
  if (!buffers_) {
    // A separate account: requests that wait keep the user's other accounts at their limits.
    auto opened = memory().try_acquire(
        {.name = identity_.name, .direction = Account::Direction::kConnection}, 0);
    if (!opened) return false;
    buffers_ = *std::move(opened);
  }
  return bytes <= buffers_->units() || buffers_->grow(bytes - buffers_->units()).has_value();
}

void SessionResources::settle_buffers() {
  if (buffers_ && buffers_->units() > buffer_bytes_) {
    buffers_->shrink(buffers_->units() - buffer_bytes_);
  }
}

}  // namespace lignum::net
