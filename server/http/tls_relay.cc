#include "server/http/tls_relay.h"

#include <boost/asio/as_tuple.hpp>
#include <boost/asio/awaitable.hpp>
#include <boost/asio/buffer.hpp>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/detached.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/asio/use_awaitable.hpp>
#include <boost/asio/write.hpp>
#include <boost/system/error_code.hpp>
#include <chrono>
#include <cstddef>
#include <memory>
#include <span>
#include <utility>
#include <vector>

#include "net/tls/tls_engine.h"
#include "raft/base/payload.h"

namespace lignum::server::http {

namespace {

namespace asio = boost::asio;

constexpr auto kAwait = asio::as_tuple(asio::use_awaitable);

}  // namespace

asio::awaitable<void> TlsRelay::run(std::shared_ptr<TlsRelay> self) {
  if (!co_await self->shake_hands()) co_return;
  asio::co_spawn(self->inside_.get_executor(), decrypt(self), asio::detached);
  co_await self->encrypt();
  // Ends decrypt(), too.
  asio::steady_timer linger(self->inside_.get_executor(), kLinger);
  co_await linger.async_wait(kAwait);
  self->outside_.close();
}

asio::awaitable<bool> TlsRelay::shake_hands() {
  const auto until = std::chrono::steady_clock::now() + kHandshakeMax;
  while (!engine_->shake_hands()) {
    if (!co_await flush() || engine_->trouble()) co_return false;
    outside_.expires_at(until);
    if (!co_await receive()) co_return false;
  }
  co_return co_await flush();
}

asio::awaitable<void> TlsRelay::decrypt(std::shared_ptr<TlsRelay> self) {
  net::TlsEngine& engine = *self->engine_;
  boost::system::error_code ignored;
  while (!engine.ended() && !engine.trouble()) {
    if (engine.readable()) {
      std::vector<std::byte> plain(net::TlsEngine::kRecordBytes);
      plain.resize(engine.read(plain));
      // Once the door has closed its end, the rest is dropped.
      co_await asio::async_write(self->inside_, asio::buffer(plain), kAwait);
      continue;
    }
    engine.release_idle();
    const auto [error] = co_await self->outside_.socket().async_wait(Socket::wait_read, kAwait);
    self->outside_.expires_never();
    if (error || !co_await self->receive()) break;
  }
  self->inside_.shutdown(Socket::shutdown_send, ignored);
}

asio::awaitable<void> TlsRelay::encrypt() {
  constexpr std::size_t kPieceBytes = std::size_t{64} << 10;
  boost::system::error_code ignored;
  bool open = true;
  while (open) {
    const auto [idle_error] = co_await inside_.async_wait(Socket::wait_read, kAwait);
    std::vector<std::byte> plain(kPieceBytes);
    const auto [error, bytes] = co_await inside_.async_read_some(asio::buffer(plain), kAwait);
    if (idle_error || error) break;
    Bytes rest = Bytes(plain).first(bytes);
    while (open && !rest.empty()) {
      rest = rest.subspan(engine_->write(std::span(&rest, 1)));
      open = co_await flush() && !engine_->trouble();
    }
  }
  // Whoever still writes there learns that nobody reads.
  inside_.close(ignored);
  engine_->close();
  if (open && co_await flush()) outside_.socket().shutdown(Socket::shutdown_send, ignored);
}

asio::awaitable<bool> TlsRelay::receive() {
  const std::span<std::byte> room = engine_->prepare();
  const auto [error, bytes] =
      co_await outside_.async_read_some(asio::buffer(room.data(), room.size()), kAwait);
  engine_->commit(bytes);
  co_return !error;
}

asio::awaitable<bool> TlsRelay::flush() {
  while (!engine_->output().empty()) {
    sealed_.clear();
    sealed_ = engine_->take_output(std::move(sealed_));
    outside_.expires_after(kStallMax);
    const auto [error, bytes] = co_await asio::async_write(outside_, asio::buffer(sealed_), kAwait);
    if (error) co_return false;
  }
  if (sealed_.capacity() > 0) sealed_ = {};
  co_return true;
}

}  // namespace lignum::server::http
