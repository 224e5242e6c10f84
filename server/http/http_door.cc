#include "server/http/http_door.h"

#include <fmt/format.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <boost/asio/as_tuple.hpp>
#include <boost/asio/awaitable.hpp>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/detached.hpp>
#include <boost/asio/executor_work_guard.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/asio/use_awaitable.hpp>
#include <boost/asio/write.hpp>
#include <boost/beast/core/flat_buffer.hpp>
#include <boost/beast/core/tcp_stream.hpp>
#include <boost/beast/http/error.hpp>
#include <boost/beast/http/parser.hpp>
#include <boost/beast/http/read.hpp>
#include <boost/beast/http/string_body.hpp>
#include <boost/system/error_code.hpp>
#include <cctype>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <exception>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <thread>
#include <tuple>
#include <utility>

#include "net/tls/login.h"
#include "net/tls/tls_engine.h"
#include "net/tls/tls_server.h"
#include "raft/base/error.h"
#include "server/access/caller.h"
#include "server/http/exchange.h"
#include "server/http/gate.h"
#include "server/http/request.h"
#include "server/http/tls_relay.h"
#include "server/http/workers.h"
#include "server/settings/options.h"

namespace lignum::server::http {

namespace {

namespace asio = boost::asio;
namespace beast = boost::beast;
using Parser = beast::http::request_parser<beast::http::string_body>;
using boost::asio::ip::tcp;

// How long a connection may be silent before its first request, between requests and within one.
constexpr std::chrono::seconds kFirstRequestMax{10};
constexpr std::chrono::seconds kIdleMax{75};
constexpr std::chrono::seconds kSilenceMax{30};
constexpr std::size_t kSmallBodyBytes = 4096;
constexpr std::size_t kCallerNameMax = 100;
// Logins that this node does not know, and asks group 0 about at the same time.
constexpr std::size_t kConfirmingMax = 32;
// A refused client has so long to read why.
constexpr std::chrono::seconds kLinger{1};

constexpr auto kAwait = asio::as_tuple(asio::use_awaitable);

std::string_view view_of(beast::string_view text) { return {text.data(), text.size()}; }

std::string lower(std::string_view text) {
  std::string out(text);
  std::ranges::transform(out, out.begin(), [](unsigned char c) { return std::tolower(c); });
  return out;
}

// "https://Logs.example:443" and "logs.example" have the same authority.
std::string authority_of(std::string_view text) {
  if (const std::size_t scheme = text.find("://"); scheme != std::string_view::npos) {
    text.remove_prefix(scheme + 3);
  }
  if (text.ends_with(":443") || text.ends_with(":80")) text = text.substr(0, text.rfind(':'));
  return lower(text);
}

// The client sent something that is not HTTP, and did not just end the connection.
bool is_malformed(const boost::system::error_code& code) {
  using beast::http::error;
  return code.category() == make_error_code(error::end_of_stream).category() &&
         code != error::end_of_stream && code != error::partial_message;
}

// Any web page can have a browser send requests to this machine, with the login that the browser
// keeps. Only pages of this door may; others may link to the page, which needs no login. Requests
// without these headers, such as those for images of older browsers, are GET and change nothing.
Result<void> check_origin(const Request& request) {
  const bool is_page = request.path.size() == 1 && request.path.front().empty();
  const std::string_view site = request.header("sec-fetch-site");
  if (site == "cross-site" && !is_page) {
    return fail(Errc::kPermissionDenied, "pages of other sites may not use this server");
  }
  const std::string_view origin = request.header("origin");
  // A proxy may have replaced Host. Pages cannot set Sec-Fetch-Site, and those of other origins
  // cannot add X-Forwarded-Host without a preflight request, which is refused.
  if (origin.empty() || site == "same-origin") return {};
  for (const std::string_view name : {"host", "x-forwarded-host"}) {
    if (origin.contains("://") && authority_of(origin) == authority_of(request.header(name))) {
      return {};
    }
  }
  return fail(Errc::kPermissionDenied,
              fmt::format("pages of {} may not use this server; if that is the address of a proxy, "
                          "it must pass on the header Host, with the port",
                          origin));
}

}  // namespace

class HttpDoor::Impl {
 public:
  Impl(HttpDoorOptions options, Admit admit, Handler handler)
      : options_(std::move(options)),
        admit_(std::move(admit)),
        handler_(std::move(handler)),
        loopback_(is_loopback(options_.host)),
        workers_(options_.requests_max) {}

  Result<void> start() {
    boost::system::error_code error;
    const auto found =
        tcp::resolver(io_).resolve(options_.host == "localhost" ? "127.0.0.1" : options_.host,
                                   std::to_string(options_.port), tcp::resolver::passive, error);
    const tcp::endpoint endpoint = error ? tcp::endpoint() : found.begin()->endpoint();
    if (!error) acceptor_.open(endpoint.protocol(), error);
    if (!error) acceptor_.set_option(tcp::acceptor::reuse_address(true), error);
    if (!error) acceptor_.bind(endpoint, error);
    if (!error) acceptor_.listen(asio::socket_base::max_listen_connections, error);
    if (error) {
      return fail(Errc::kUnavailable, fmt::format("cannot serve HTTP on {}:{}: {}", options_.host,
                                                  options_.port, error.message()));
    }
    port_ = acceptor_.local_endpoint().port();
    asio::co_spawn(io_, accept(), asio::detached);
    thread_ = std::thread([this] { io_.run(); });
    return {};
  }

  void begin_stop() { stopping_ = true; }

  void stop() {
    stopping_ = true;
    workers_.stop();
    io_.stop();
    if (thread_.joinable()) thread_.join();
  }

  [[nodiscard]] std::uint16_t port() const { return port_; }
  [[nodiscard]] std::size_t connections() const { return connections_; }

 private:
  // The bytes of a body count for as long as it is in memory. So that nobody can keep the others
  // out with bodies that never end, one key gets at most half of the room, or one body; and small
  // bodies need none.
  class Room {
   public:
    Room(Impl& door, const Caller& caller) : door_(door), login_(caller.login) {}
    ~Room() {
      door_.body_bytes_ -= bytes_;
      if (login_ == nullptr || bytes_ == 0) return;
      std::size_t& held = door_.held_by_keys_[login_->key];
      held -= bytes_;
      if (held == 0) door_.held_by_keys_.erase(login_->key);
    }
    Room(const Room&) = delete;
    Room& operator=(const Room&) = delete;

    [[nodiscard]] bool grow_to(std::size_t bytes) {
      if (bytes <= std::max(bytes_, kSmallBodyBytes)) return true;
      const std::size_t more = bytes - bytes_;
      const std::size_t all = door_.options_.bodies_bytes_max;
      if (door_.body_bytes_ + more > all) return false;
      if (login_ != nullptr) {
        std::size_t& held = door_.held_by_keys_[login_->key];
        if (held > bytes_ && held + more > all / 2) return false;
        held += more;
      }
      door_.body_bytes_ += more;
      bytes_ = bytes;
      return true;
    }

   private:
    Impl& door_;
    const std::shared_ptr<const net::Login> login_;
    std::size_t bytes_ = 0;
  };

  asio::awaitable<void> accept() {
    while (true) {
      auto [error, socket] = co_await acceptor_.async_accept(kAwait);
      if (error || connections_ >= options_.connections_max) {
        // Clients wait in the backlog until others have left.
        asio::steady_timer pause(io_, std::chrono::milliseconds(100));
        co_await pause.async_wait(kAwait);
        if (error) continue;
      }
      boost::system::error_code ignored;
      socket.set_option(tcp::no_delay(true), ignored);
      asio::co_spawn(io_, serve(std::move(socket)), asio::detached);
    }
  }

  asio::awaitable<void> serve(tcp::socket socket) {
    const Count count(connections_);
    Caller caller = caller_of(socket);
    const std::string address = caller.address.substr(0, caller.address.rfind(':'));
    const Count same(addresses_[address]);
    // One machine cannot take all connections; this one may, with a proxy.
    if (!caller.local && same.number > std::max<std::size_t>(options_.connections_max / 2, 1)) {
      co_return;
    }
    beast::tcp_stream stream(std::move(socket));
    beast::flat_buffer buffer(kHeaderBytesMax + kHeaderBytesMax);
    if (options_.tls != nullptr && !co_await choose_protocol(stream, buffer, caller)) co_return;
    for (auto patience = kFirstRequestMax; co_await serve_one(stream, buffer, caller, patience);) {
      patience = kIdleMax;
      // An idle connection keeps no buffer.
      if (buffer.size() == 0) buffer.shrink_to_fit();
    }
  }

  // serve() has the stream, and waits for each of these.
  // NOLINTBEGIN(cppcoreguidelines-avoid-reference-coroutine-parameters)

  // The first byte tells whether the client encrypts. If so, `stream` becomes the end of the relay
  // where its requests arrive decrypted. Returns false if it cannot be served.
  asio::awaitable<bool> choose_protocol(beast::tcp_stream& stream, beast::flat_buffer& buffer,
                                        Caller& caller) {
    constexpr std::size_t kFirstBytes = 4096;
    constexpr char kTlsHandshake = 0x16;
    stream.expires_after(kFirstRequestMax);
    const auto [error, bytes] =
        co_await stream.async_read_some(buffer.prepare(kFirstBytes), kAwait);
    if (error) co_return false;
    buffer.commit(bytes);
    const auto* const first = static_cast<const char*>(buffer.data().data());
    if (*first != kTlsHandshake) {
      if (options_.plain_text) co_return true;
      co_await refuse(stream, Error(Errc::kInvalidArgument,
                                    "this node takes only encrypted requests: write https://"));
      co_return false;
    }
    std::array<int, 2> ends{};
    if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends.data()) != 0) co_return false;
    tcp::socket inside(io_, tcp::v4(), ends[0]);
    std::unique_ptr<net::TlsEngine> engine = options_.tls->accept();
    std::memcpy(engine->prepare().data(), first, bytes);
    engine->commit(bytes);
    buffer.consume(bytes);
    auto relay =
        std::make_shared<TlsRelay>(stream.release_socket(), std::move(inside), std::move(engine));
    stream.socket() = tcp::socket(io_, tcp::v4(), ends[1]);
    caller.encrypted = true;
    asio::co_spawn(io_, TlsRelay::run(std::move(relay)), asio::detached);
    co_return true;
  }

  // Returns true if the connection can serve another request.
  asio::awaitable<bool> serve_one(beast::tcp_stream& stream, beast::flat_buffer& buffer,
                                  const Caller& caller, std::chrono::seconds patience) {
    Parser parser;
    parser.header_limit(kHeaderBytesMax);
    parser.body_limit(kBodyBytesMax);
    stream.expires_after(patience);
    const auto [error, bytes] =
        co_await beast::http::async_read_header(stream, buffer, parser, kAwait);
    if (error) {
      if (is_malformed(error)) co_await refuse(stream, explain(error));
      co_return false;
    }
    Exchange exchange = exchange_for(stream, parser, caller);
    Result<void> admitted = prepare(exchange, parser);
    if (admitted) admitted = co_await admit(exchange);
    if (!admitted && parser.is_done()) {
      reply_at_once(exchange, admitted.error());
      co_return exchange.is_reusable();
    }
    if (!admitted) {
      co_await refuse(stream, admitted.error());
      co_return false;
    }
    Room room(*this, exchange.caller());
    if (!co_await read_body(stream, buffer, parser, room)) co_return false;
    exchange.request().body = std::move(parser.get().body());
    stream.expires_never();
    co_await answer(exchange);
    co_return exchange.is_reusable();
  }

  // The thread of all connections waits for no client. One that does not read loses the connection.
  static void reply_at_once(Exchange& exchange, const Error& why) {
    exchange.set_patience(0);
    exchange.reply(reply_to(why));
  }

  // The rules that this node knows may be old. So a refused request waits for a thread that asks
  // for the newest ones. Strangers can use a few threads only.
  asio::awaitable<Result<void>> admit(Exchange& exchange) {
    Result<void> admitted = admit_(exchange, Rules::kKnown);
    if (admitted) co_return admitted;
    const Count count(confirming_);
    admitted = fail(Errc::kOverloaded, "this node checks too many logins now");
    if (confirming_ <= kConfirmingMax) {
      co_await work([&] { admitted = admit_(exchange, Rules::kNewest); });
    }
    co_return admitted;
  }

  // Returns false if the connection is of no use any more.
  asio::awaitable<bool> read_body(beast::tcp_stream& stream, beast::flat_buffer& buffer,
                                  Parser& parser, Room& room) {
    if (view_of(parser.get()["Expect"]) == "100-continue") {
      co_await asio::async_write(stream, asio::buffer("HTTP/1.1 100 Continue\r\n\r\n", 25), kAwait);
    }
    while (!parser.is_done()) {
      stream.expires_after(kSilenceMax);
      const auto [error, bytes] =
          co_await beast::http::async_read_some(stream, buffer, parser, kAwait);
      if (error == beast::http::error::body_limit) co_await refuse(stream, explain(error));
      if (error) co_return false;
      if (!room.grow_to(parser.get().body().size())) {
        co_await refuse(stream,
                        Error(Errc::kOverloaded, "this node has no memory for the request now"));
        co_return false;
      }
    }
    co_return true;
  }

  // The socket belongs to the worker until it has replied.
  asio::awaitable<void> answer(Exchange& exchange) {
    const bool served = co_await work([this, &exchange] { run(exchange); });
    if (served || exchange.has_begun()) co_return;
    reply_at_once(exchange, Error(Errc::kOverloaded, "this node serves too many requests now"));
  }

  // Returns when a worker has done the task. False if none is free.
  asio::awaitable<bool> work(Workers::Task task) {
    asio::steady_timer done(io_, asio::steady_timer::time_point::max());
    Workers::Task all = [this, &task, &done] {
      task();
      asio::post(io_, [&done] { done.cancel(); });
    };
    if (!workers_.submit(all)) co_return false;
    co_await done.async_wait(kAwait);
    co_return true;
  }

  void run(Exchange& exchange) {
    try {
      handler_(exchange);
    } catch (const std::exception& error) {
      const Error failed(Errc::kInternal, fmt::format("the request failed: {}", error.what()));
      if (!exchange.has_begun()) exchange.reply(reply_to(failed));
    }
  }

  Exchange exchange_for(beast::tcp_stream& stream, const Parser& parser, Caller caller) {
    caller.name = view_of(parser.get()["User-Agent"]).substr(0, kCallerNameMax);
    return {stream.socket().native_handle(),
            {},
            {.chunks = parser.get().version() >= 11,
             .keep_alive = parser.keep_alive(),
             .loopback = loopback_,
             .caller = std::move(caller)},
            stopping_};
  }

  static Caller caller_of(const tcp::socket& socket) {
    boost::system::error_code error;
    const tcp::endpoint peer = socket.remote_endpoint(error);
    if (error) return {};
    return {.address = fmt::format("{}:{}", peer.address().to_string(), peer.port()),
            .local = peer.address().is_loopback() ||
                     peer.address() == socket.local_endpoint(error).address()};
  }

  Result<void> prepare(Exchange& exchange, const Parser& parser) const {
    Request& request = exchange.request();
    request.method = view_of(parser.get().method_string());
    for (const auto& field : parser.get()) {
      request.headers.emplace_back(lower(view_of(field.name_string())), view_of(field.value()));
    }
    TRY(set_target(request, view_of(parser.get().target())));
    return check_origin(request);
  }

  static Error explain(const boost::system::error_code& error) {
    if (error == beast::http::error::body_limit) {
      return {Errc::kTooLarge,
              fmt::format("the body is larger than {} bytes; send it in parts", kBodyBytesMax)};
    }
    return {Errc::kInvalidArgument, fmt::format("this is no valid HTTP: {}", error.message())};
  }

  // The rest of the request is read and dropped for a moment: a connection that is closed with
  // unread bytes may lose the reply.
  asio::awaitable<void> refuse(beast::tcp_stream& stream, const Error& why) {
    Exchange exchange(stream.socket().native_handle(), {},
                      {.chunks = false, .keep_alive = false, .loopback = loopback_}, stopping_);
    reply_at_once(exchange, why);
    boost::system::error_code ignored;
    stream.socket().shutdown(tcp::socket::shutdown_send, ignored);
    stream.expires_after(kLinger);
    std::array<char, 16384> dropped{};
    while (true) {
      const auto [error, bytes] = co_await stream.async_read_some(asio::buffer(dropped), kAwait);
      if (error) co_return;
    }
  }

  // NOLINTEND(cppcoreguidelines-avoid-reference-coroutine-parameters)

  template <class Number>
  struct Count {
    explicit Count(Number& counter) : number(counter) { ++number; }
    ~Count() { --number; }
    Count(const Count&) = delete;
    Count& operator=(const Count&) = delete;
    Number& number;
  };

  const HttpDoorOptions options_;
  const Admit admit_;
  const Handler handler_;
  const bool loopback_;
  std::atomic<bool> stopping_ = false;
  std::atomic<std::size_t> connections_ = 0;
  // Used by the one thread of io_.
  std::size_t body_bytes_ = 0;
  std::map<net::KeyHash, std::size_t> held_by_keys_;
  std::size_t confirming_ = 0;
  // Connections of each address. Used by the one thread of io_.
  std::map<std::string, std::size_t> addresses_;
  std::uint16_t port_ = 0;
  asio::io_context io_{1};
  tcp::acceptor acceptor_{io_};
  Workers workers_;
  std::thread thread_;
};

HttpDoor::HttpDoor(HttpDoorOptions options, Admit admit, Handler handler)
    : impl_(std::make_unique<Impl>(std::move(options), std::move(admit), std::move(handler))) {}
HttpDoor::~HttpDoor() { stop(); }
Result<void> HttpDoor::start() { return impl_->start(); }
std::uint16_t HttpDoor::port() const { return impl_->port(); }
void HttpDoor::begin_stop() { impl_->begin_stop(); }
void HttpDoor::stop() { impl_->stop(); }
std::size_t HttpDoor::connections() const { return impl_->connections(); }

}  // namespace lignum::server::http
