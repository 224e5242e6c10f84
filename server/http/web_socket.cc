#include "server/http/web_socket.h"

#include <boost/asio/buffer.hpp>
#include <boost/asio/error.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/posix/stream_descriptor.hpp>
#include <boost/asio/post.hpp>
#include <boost/beast/core/bind_handler.hpp>
#include <boost/beast/core/buffers_range.hpp>
#include <boost/beast/core/flat_buffer.hpp>
#include <boost/beast/core/role.hpp>
#include <boost/beast/core/stream_traits.hpp>
#include <boost/beast/core/string_type.hpp>
#include <boost/beast/http/empty_body.hpp>
#include <boost/beast/http/message.hpp>
#include <boost/beast/http/verb.hpp>
#include <boost/beast/websocket/rfc6455.hpp>
#include <boost/beast/websocket/stream.hpp>
#include <boost/beast/websocket/stream_base.hpp>
#include <boost/system/error_code.hpp>
#include <chrono>
#include <cstddef>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "server/http/exchange.h"
#include "server/http/request.h"
#include "server/http/transport.h"

namespace lignum::server::http {

namespace {

namespace asio = boost::asio;
namespace beast = boost::beast;
using boost::system::error_code;
using Upgrade = beast::http::request<beast::http::empty_body>;

constexpr std::chrono::seconds kSocketIdleMax{60};
// A stopping server is noticed after this.
constexpr std::chrono::milliseconds kSocketPollInterval{100};
// The maximum size of an incoming message. All incoming messages are discarded.
constexpr std::size_t kReceivedBytesMax = std::size_t{64} << 10;
constexpr std::size_t kReasonBytesMax = 100;

beast::string_view beast_view(std::string_view text) { return {text.data(), text.size()}; }

Upgrade upgrade_of(const Request& request) {
  Upgrade upgrade(beast::http::verb::get, "/", 11);
  for (const auto& [name, value] : request.headers)
    upgrade.insert(beast_view(name), beast_view(value));
  return upgrade;
}

// A Transport as the asynchronous stream that Beast needs.
class TransportStream {
 public:
  using Descriptor = asio::posix::stream_descriptor;
  using executor_type = Descriptor::executor_type;  // NOLINT(readability-identifier-naming): Asio

  TransportStream(asio::io_context& io, Transport& transport)
      : transport_(transport), descriptor_(io, transport.socket()) {}
  // The connection keeps its descriptor.
  ~TransportStream() { descriptor_.release(); }
  TransportStream(const TransportStream&) = delete;
  TransportStream& operator=(const TransportStream&) = delete;

  executor_type get_executor() { return descriptor_.get_executor(); }

  template <class Buffers, class Handler>
  void async_read_some(const Buffers& buffers, Handler handler) {
    const auto read = [this, buffers]() -> Transport::Transfer {
      if (input_.empty()) {
        const Transport::Transfer received = transport_.read(input_, Transport::kChunkBytes);
        if (received.status != Transport::Status::kOk) return received;
      }
      const std::size_t bytes = asio::buffer_copy(buffers, asio::buffer(input_));
      input_.erase(0, bytes);
      return {.bytes = bytes};
    };
    repeat(read, std::move(handler));
  }

  template <class Buffers, class Handler>
  void async_write_some(const Buffers& buffers, Handler handler) {
    const auto write = [this, buffers]() -> Transport::Transfer {
      for (const asio::const_buffer chunk : beast::buffers_range_ref(buffers)) {
        if (chunk.size() == 0) continue;
        return transport_.write({static_cast<const char*>(chunk.data()), chunk.size()},
                                chunk.size() < asio::buffer_size(buffers));
      }
      return {};
    };
    repeat(write, std::move(handler));
  }

  // Fails all pending and later operations.
  void close() {
    closed_ = true;
    error_code ignored;
    descriptor_.cancel(ignored);
  }

  // Beast finds these two by argument-dependent lookup.
  friend void beast_close_socket(TransportStream& stream) { stream.close(); }
  template <class Handler>
  friend void async_teardown(beast::role_type /*role*/, TransportStream& stream,
                             Handler&& handler) {
    stream.close();
    asio::post(stream.get_executor(),
               beast::bind_front_handler(std::forward<Handler>(handler), error_code()));
  }

 private:
  using Done = MoveOnlyFunction<void(error_code, std::size_t)>;
  using Transfer = CopyableFunction<Transport::Transfer()>;

  // Calls `transfer` until it no longer has to wait for the socket. `done` never runs inside the
  // call that starts the operation.
  void repeat(Transfer transfer, Done done) {
    asio::post(get_executor(),
               [this, transfer = std::move(transfer), done = std::move(done)]() mutable {
                 attempt(std::move(transfer), std::move(done));
               });
  }

  void attempt(Transfer transfer, Done done) {
    if (closed_) return done(asio::error::operation_aborted, 0);
    const auto [status, bytes] = transfer();
    if (status == Transport::Status::kOk) return done({}, bytes);
    if (status == Transport::Status::kClosed) return done(asio::error::eof, 0);
    descriptor_.async_wait(
        status == Transport::Status::kWantRead ? Descriptor::wait_read : Descriptor::wait_write,
        [this, transfer = std::move(transfer), done = std::move(done)](error_code error) mutable {
          if (error) return done(error, 0);
          attempt(std::move(transfer), std::move(done));
        });
  }

  Transport& transport_;
  Descriptor descriptor_;
  std::string input_;
  bool closed_ = false;
};

}  // namespace

class WebSocket::Impl {
 public:
  explicit Impl(Exchange& exchange) : exchange_(exchange), stream_(io_, exchange.hand_over()) {
    beast::websocket::stream_base::timeout limits{};
    limits.handshake_timeout = kSocketIdleMax;
    limits.idle_timeout = kSocketIdleMax;
    limits.keep_alive_pings = true;
    stream_.set_option(limits);
    stream_.read_message_max(kReceivedBytesMax);
    stream_.text(true);
  }

  void accept(const Upgrade& upgrade) {
    run([&](auto done) { stream_.async_accept(upgrade, done); });
    if (open_) listen();
  }

  bool send(std::string_view text) {
    if (!open_) return false;
    run([&](auto done) {
      stream_.async_write(asio::buffer(text),
                          [done](error_code error, std::size_t) { done(error); });
    });
    return open_;
  }

  bool is_open() {
    io_.restart();
    io_.poll();
    return open_ && exchange_.is_open();
  }

  void close(std::string_view why) {
    if (!open_) return;
    const beast::websocket::close_reason reason(beast::websocket::close_code::try_again_later,
                                                beast_view(why.substr(0, kReasonBytesMax)));
    run([&](auto done) { stream_.async_close(reason, done); });
  }

 private:
  // Begins an operation, and returns when it has ended.
  template <class Begin>
  void run(Begin begin) {
    bool ended = false;
    begin([this, &ended](error_code error) {
      ended = true;
      open_ = open_ && !error;
    });
    while (!ended) {
      io_.restart();
      io_.run_one_for(kSocketPollInterval);
      if (!ended && exchange_.is_stopping()) beast::get_lowest_layer(stream_).close();
    }
  }

  // Pings and a closed connection are detected only by a pending read.
  void listen() {
    stream_.async_read(received_, [this](error_code error, std::size_t) {
      open_ = open_ && !error;
      received_.clear();
      if (open_) listen();
    });
  }

  Exchange& exchange_;
  asio::io_context io_{1};
  beast::websocket::stream<TransportStream> stream_;
  beast::flat_buffer received_;
  bool open_ = true;
};

WebSocket::WebSocket(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}
WebSocket::~WebSocket() = default;

Result<std::unique_ptr<WebSocket>> WebSocket::accept(Exchange& exchange) {
  const Upgrade upgrade = upgrade_of(exchange.request());
  if (!beast::websocket::is_upgrade(upgrade)) {
    return fail(Errc::kInvalidArgument, "this endpoint requires a WebSocket upgrade");
  }
  auto impl = std::make_unique<Impl>(exchange);
  impl->accept(upgrade);
  return std::unique_ptr<WebSocket>(new WebSocket(std::move(impl)));
}

bool WebSocket::send(std::string_view text) { return impl_->send(text); }
bool WebSocket::is_open() { return impl_->is_open(); }
void WebSocket::close(std::string_view why) { impl_->close(why); }

}  // namespace lignum::server::http
