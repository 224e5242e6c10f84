#include "server/http/web_socket.h"

#include <sys/socket.h>
#include <unistd.h>

#include <boost/asio/buffer.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/beast/core/flat_buffer.hpp>
#include <boost/beast/core/stream_traits.hpp>
#include <boost/beast/core/string_type.hpp>
#include <boost/beast/core/tcp_stream.hpp>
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
#include <string_view>
#include <utility>

#include "raft/base/error.h"
#include "server/http/exchange.h"
#include "server/http/request.h"

namespace lignum::server::http {

namespace {

namespace asio = boost::asio;
namespace beast = boost::beast;
using boost::asio::ip::tcp;
using boost::system::error_code;
using Upgrade = beast::http::request<beast::http::empty_body>;

constexpr std::chrono::seconds kSilenceMax{60};
// A stopping server is noticed after this.
constexpr std::chrono::milliseconds kLookEvery{100};
// Texts of clients are dropped, and none that is larger is awaited.
constexpr std::size_t kHeardBytesMax = std::size_t{64} << 10;
constexpr std::size_t kReasonBytesMax = 100;

beast::string_view view_of(std::string_view text) { return {text.data(), text.size()}; }

Upgrade upgrade_of(const Request& request) {
  Upgrade upgrade(beast::http::verb::get, "/", 11);
  for (const auto& [name, value] : request.headers) upgrade.insert(view_of(name), view_of(value));
  return upgrade;
}

// The exchange keeps its own descriptor of the connection.
tcp::socket second_socket(asio::io_context& io, int connection) {
  sockaddr_storage address{};
  socklen_t bytes = sizeof(address);
  static_cast<void>(::getsockname(connection, reinterpret_cast<sockaddr*>(&address), &bytes));
  tcp::socket socket(io);
  error_code error;
  socket.assign(address.ss_family == AF_INET6 ? tcp::v6() : tcp::v4(), ::dup(connection), error);
  return socket;
}

}  // namespace

class WebSocket::Impl {
 public:
  explicit Impl(Exchange& exchange)
      : exchange_(exchange), stream_(second_socket(io_, exchange.hand_over())) {
    beast::websocket::stream_base::timeout limits{};
    limits.handshake_timeout = kSilenceMax;
    limits.idle_timeout = kSilenceMax;
    limits.keep_alive_pings = true;
    stream_.set_option(limits);
    stream_.read_message_max(kHeardBytesMax);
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
                                                view_of(why.substr(0, kReasonBytesMax)));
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
      io_.run_one_for(kLookEvery);
      if (!ended && exchange_.is_stopping()) beast::get_lowest_layer(stream_).close();
    }
  }

  // Pings and the end of the connection are noticed by a read only.
  void listen() {
    stream_.async_read(heard_, [this](error_code error, std::size_t) {
      open_ = open_ && !error;
      heard_.clear();
      if (open_) listen();
    });
  }

  Exchange& exchange_;
  asio::io_context io_{1};
  beast::websocket::stream<beast::tcp_stream> stream_;
  beast::flat_buffer heard_;
  bool open_ = true;
};

WebSocket::WebSocket(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}
WebSocket::~WebSocket() = default;

Result<std::unique_ptr<WebSocket>> WebSocket::accept(Exchange& exchange) {
  const Upgrade upgrade = upgrade_of(exchange.request());
  if (!beast::websocket::is_upgrade(upgrade)) {
    return fail(Errc::kInvalidArgument, "this address is for a WebSocket only");
  }
  auto impl = std::make_unique<Impl>(exchange);
  impl->accept(upgrade);
  return std::unique_ptr<WebSocket>(new WebSocket(std::move(impl)));
}

bool WebSocket::send(std::string_view text) { return impl_->send(text); }
bool WebSocket::is_open() { return impl_->is_open(); }
void WebSocket::close(std::string_view why) { impl_->close(why); }

}  // namespace lignum::server::http
