#include "server/http/http_server.h"

#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <boost/asio/as_tuple.hpp>
#include <boost/asio/awaitable.hpp>
#include <boost/asio/buffer.hpp>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/detached.hpp>
#include <boost/asio/dispatch.hpp>
#include <boost/asio/ip/address.hpp>
#include <boost/asio/ip/address_v4.hpp>
#include <boost/asio/ip/address_v6.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/asio/use_awaitable.hpp>
#include <boost/beast/core/string_type.hpp>
#include <boost/beast/http/error.hpp>
#include <boost/beast/http/parser.hpp>
#include <boost/beast/http/string_body.hpp>
#include <boost/system/error_code.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <exception>
#include <expected>
#include <future>
#include <iterator>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>

#include "net/rpc/event_loop_pool.h"
#include "net/rpc/fair_cpu_scheduler.h"
#include "net/tls/tls_server.h"
#include "net/wire/login_slots.h"
#include "net/wire/resource_budget.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "server/access/caller.h"
#include "server/http/connection.h"
#include "server/http/exchange.h"
#include "server/http/request.h"
#include "server/http/transport.h"
#include "server/process/work_pool.h"
#include "server/settings/options.h"
#include "storage/text/encoding.h"

namespace lignum::server::http {

namespace {

namespace asio = boost::asio;
namespace beast = boost::beast;
using Parser = beast::http::request_parser<beast::http::string_body>;
using boost::asio::ip::tcp;
using Clock = Connection::Clock;

// How long a connection may be silent before its first request, between requests and within one.
constexpr std::chrono::seconds kFirstRequestMax{10};
constexpr std::chrono::seconds kIdleMax{75};
constexpr std::chrono::seconds kSilenceMax{30};
// Live tails seldom end, so one waits only long enough to replace its predecessor.
constexpr std::chrono::seconds kFollowWaitMax{1};
// How often a waiting request checks that its client is still there.
constexpr std::chrono::seconds kCheckClientEvery{1};
// Longer than Application::confirm() takes, unless a reactor hangs.
constexpr std::chrono::seconds kConfirmMax{10};
// How long a step of a login may wait for a provider.
constexpr std::chrono::seconds kLoginStepMax{40};
constexpr std::size_t kCallerNameMax = 100;
// The head is read in small chunks, so that little of the body is buffered before its memory is
// granted.
constexpr std::size_t kHeadChunkBytes = 2048;
// Thousands of tiny headers would take milliseconds of the I/O thread for each request.
constexpr std::ptrdiff_t kHeadLinesMax = 256;
// The memory of a parsed header, parameter or path segment, besides its text.
constexpr std::size_t kFieldBytes = 128;
// A chunked body has no declared size. It waits for this fraction of the memory pool (2 MiB by
// default), returns what it does not need, and takes more without waiting.
constexpr std::size_t kChunkedBodiesPerPool = 128;
// How long a refused client has to read the error reply.
constexpr std::chrono::seconds kLinger{1};
// Closing a connection loses a request that is on its way. A draining server therefore waits this
// long for the next request of a busy client, and announces the end in its reply.
constexpr std::chrono::milliseconds kDrainIdle{250};

constexpr auto kAwait = asio::as_tuple(asio::use_awaitable);

std::string_view view_of(beast::string_view text) { return {text.data(), text.size()}; }

// "https://Logs.example:443" and "logs.example" have the same authority.
std::string authority_of(std::string_view text) {
  if (const std::size_t scheme = text.find("://"); scheme != std::string_view::npos) {
    text.remove_prefix(scheme + 3);
  }
  if (text.ends_with(":443") || text.ends_with(":80")) text = text.substr(0, text.rfind(':'));
  return ascii_lowercase(text);
}

// Prevents cross-site request forgery: any web page can make a browser send requests to this
// machine with its stored credentials. Only pages from this server may do so; others may link to
// the web UI, which needs no login. Requests without these headers, such as image loads in older
// browsers, are GET and change nothing.
Result<void> check_origin(const Request& request, std::string_view public_url) {
  const bool is_page = request.path.size() == 1 && request.path.front().empty();
  const std::string_view site = request.header("sec-fetch-site");
  if (site == "cross-site" && !is_page) {
    return fail(Errc::kPermissionDenied, "cross-site requests are not allowed");
  }
  const std::string_view origin = request.header("origin");
  // A proxy may have replaced Host. Pages cannot set Sec-Fetch-Site, and those of other origins
  // cannot add X-Forwarded-Host without a preflight request, which is refused.
  if (origin.empty() || site == "same-origin") return {};
  if (!public_url.empty()) {
    const std::string_view own =
        public_url.substr(0, public_url.find('/', public_url.find("//") + 2));
    const bool same_scheme = origin.starts_with(own.substr(0, own.find("//") + 2));
    if (same_scheme && authority_of(origin) == authority_of(own)) return {};
  }
  for (const std::string_view name : {"host", "x-forwarded-host"}) {
    if (origin.contains("://") && authority_of(origin) == authority_of(request.header(name))) {
      return {};
    }
  }
  return fail(Errc::kPermissionDenied,
              fmt::format("cross-origin requests from {} are not allowed; if that is the address "
                          "of a proxy, it must forward the Host header, including the port, or be "
                          "named in the setting http_public_url",
                          origin));
}

Caller caller_of(const tcp::socket& socket) {
  boost::system::error_code error;
  const tcp::endpoint peer = socket.remote_endpoint(error);
  if (error) return {};
  return {.address = fmt::format("{}:{}", peer.address().to_string(), peer.port()),
          .protocol = "http",
          .local = peer.address().is_loopback() ||
                   peer.address() == socket.local_endpoint(error).address()};
}

// Names the client's IPv4 address, or its IPv6 network, in which one host can use any address. The
// name is not that of an account. Empty if the client has left.
std::string origin_of(const tcp::socket& socket) {
  boost::system::error_code error;
  asio::ip::address address = socket.remote_endpoint(error).address();
  if (error) return {};
  if (address.is_v6() && !address.to_v6().is_v4_mapped()) {
    auto bytes = address.to_v6().to_bytes();
    std::fill(bytes.begin() + 8, bytes.end(), 0);
    address = asio::ip::address_v6(bytes);
  }
  return " from " + address.to_string();
}

// Returns the IP address to which the client has connected.
std::string reached_address(const tcp::socket& socket) {
  boost::system::error_code ignored;
  const asio::ip::address own = socket.local_endpoint(ignored).address();
  if (!own.is_v6() || !own.to_v6().is_v4_mapped()) return own.to_string();
  return asio::ip::make_address_v4(asio::ip::v4_mapped, own.to_v6()).to_string();
}

// Passes `input` to the parser, and erases what it has consumed.
Result<void> parse(Parser& parser, std::string& input) {
  if (input.empty()) return {};
  boost::system::error_code error;
  input.erase(0, parser.put(asio::buffer(input), error));
  if (!error || error == beast::http::error::need_more) return {};
  if (error == beast::http::error::body_limit) {
    return fail(Errc::kTooLarge,
                fmt::format("the body is larger than {} bytes; split it into several requests",
                            HttpServer::kBodyBytesMax));
  }
  return fail(Errc::kInvalidArgument, fmt::format("malformed HTTP request: {}", error.message()));
}

// Moves the head from the parser to the request.
Result<void> take_head(Parser& parser, Request& request) {
  request.method = view_of(parser.get().method_string());
  for (const auto& field : parser.get()) {
    request.headers.emplace_back(ascii_lowercase(view_of(field.name_string())),
                                 view_of(field.value()));
  }
  parser.get().clear();
  return set_target(request, view_of(parser.get().target()));
}

// Reserves space for `more` bytes of a chunked body, and grows `memory` to cover its capacity.
Result<void> extend_body(std::string& body, std::size_t more, net::Grant& memory) {
  const std::size_t needed = std::min(body.size() + more, HttpServer::kBodyBytesMax);
  if (needed <= body.capacity()) return {};
  const std::size_t capacity = std::max(2 * body.capacity(), needed);
  // Both buffers exist while the bytes are copied.
  const std::size_t peak = body.capacity() + capacity;
  if (peak > memory.units()) TRY(memory.grow(peak - memory.units()));
  body.reserve(capacity);
  return {};
}

std::unexpected<Error> connection_lost() {
  return fail(Errc::kCancelled, "the connection is closed");
}

// An empty SETTINGS frame, and a GOAWAY frame with the code HTTP_1_1_REQUIRED and kHttp2Advice as
// its debug data, which gRPC clients log (RFC 9113, sections 6.5 and 6.8).
std::string http2_refusal() {
  using std::string_literals::operator""s;
  constexpr std::size_t kPayloadBytes = 8 + kHttp2Advice.size();
  static_assert(kPayloadBytes < 128);
  return "\0\0\0\4\0\0\0\0\0\0\0"s + static_cast<char>(kPayloadBytes) +
         "\7\0\0\0\0\0\0\0\0\0\0\0\0\x0d"s + std::string(kHttp2Advice);
}

class HttpSession;

// What the connections of one I/O thread share.
struct LoopState {
  std::size_t number = 0;
  std::shared_ptr<TaskQueue> tasks;
  // Used on that thread.
  std::set<HttpSession*> sessions{};
};

// What all connections of a server share. Thread-safe.
struct ServerState {
  const HttpServerOptions options;
  const net::Budgets budgets;
  Application& application;
  const bool loopback = is_loopback(options.host);
  std::atomic<bool> draining = false;
  std::atomic<bool> stopping = false;
  std::atomic<std::size_t> connections = 0;
  // Each thread serves one request at a time and may block, a live tail even indefinitely. The
  // budgets limit the number of requests.
  WorkPool workers{
      {.threads = budgets.http_workers.options().units + budgets.live_tails.options().units,
       .queue_max = SIZE_MAX,
       .nice = kRequestThreadNice,
       .name = "http-worker",
       .numbered = false,
       .on_demand = true,
       .refuse_without_thread = true}};
};

// Serves the requests of one connection, one after the other, on its I/O thread.
class HttpSession {
 public:
  HttpSession(ServerState& server, LoopState& loop, std::shared_ptr<Connection> connection,
              Caller caller, std::string reached_at)
      : server_(server),
        loop_(loop),
        connection_(std::move(connection)),
        caller_(std::move(caller)),
        reached_at_(std::move(reached_at)) {
    loop_.sessions.insert(this);
    ++server_.connections;
  }
  ~HttpSession() {
    loop_.sessions.erase(this);
    --server_.connections;
  }
  HttpSession(const HttpSession&) = delete;
  HttpSession& operator=(const HttpSession&) = delete;

  static asio::awaitable<void> run(std::unique_ptr<HttpSession> self) {
    Connection& connection = *self->connection_;
    const std::string& address = self->caller_.address;
    if (self->server_.application.requires_login() ||
        !connection.charge_to(address.substr(0, address.rfind(':')))) {
      connection.clear_account();
    }
    // True while the connection can serve another request.
    Result<bool> open = co_await self->choose_protocol();
    Exchange::ErrorFormat error_format = reply_to;
    for (auto timeout = kFirstRequestMax; open && *open; timeout = kIdleMax) {
      open = co_await self->serve_request(Clock::now() + timeout);
      error_format = self->exchange_ ? self->exchange_->error_format() : reply_to;
      self->parser_.reset();
      self->exchange_.reset();
      self->idle_since_ = Clock::now();
    }
    // An error leaves a part of the request unread, so the connection ends with the reply.
    const bool refuses = !open && open.error().code() != Errc::kCancelled;
    if (refuses && self->speaks_http2_) {
      self->server_.application.on_http2(self->caller_);
      const std::string frames = http2_refusal();
      co_await connection.send(frames, Clock::now() + kSilenceMax);
    } else if (refuses) {
      self->begin_exchange({.chunks = false, .keep_alive = false});
      co_await self->send_reply(error_format(open.error()));
    }
    co_await connection.close(refuses ? kLinger : std::chrono::seconds(0));
  }

  void end_if_idle() {
    if (head_bytes_ == 0 && idle_since_ < Clock::now() - kDrainIdle) connection_->end_if_silent();
  }

 private:
  // Detects TLS from the first byte.
  asio::awaitable<Result<bool>> choose_protocol() {
    constexpr char kTlsHandshake = 0x16;
    const HttpServerOptions& options = server_.options;
    if (options.tls == nullptr) co_return true;
    const std::optional<char> first = co_await connection_->peek(Clock::now() + kFirstRequestMax);
    if (!first) co_return false;
    caller_.encrypted = *first == kTlsHandshake;
    if (caller_.encrypted) connection_->start_tls(options.tls->accept_https(reached_at_));
    if (caller_.encrypted || options.plain_text) co_return true;
    co_return fail(Errc::kInvalidArgument,
                   "this node accepts only encrypted requests; use https://");
  }

  // Returns true if the connection can serve another request. The caller replies to an error.
  asio::awaitable<Result<bool>> serve_request(Clock::time_point head_deadline) {
    Result<void> step = co_await read_head(head_deadline);
    if (step) step = co_await yield_if_url_is_costly();
    if (!step) co_return std::unexpected(step.error());
    begin_exchange({.chunks = parser_->get().version() >= 11, .keep_alive = parser_->keep_alive()});
    step = take_head(*parser_, exchange_->request());
    if (step) step = check_origin(exchange_->request(), server_.options.public_url);
    if (step) step = co_await admit();
    const Result<void> assigned = assign_connection();
    const Result<void> charged = charge_head();
    if (!charged) co_return std::unexpected(charged.error());
    if (step && server_.application.is_login(exchange_->request()))
      co_return co_await serve_login();
    // Probes are answered even if the account has no connection left.
    std::optional<Reply> reply;
    if (step) reply = server_.application.serve_inline(*exchange_);
    if (reply && !parser_->is_done()) {
      co_return fail(Errc::kInvalidArgument, "a request for this URL must not have a body");
    }
    if (reply) co_return co_await send_reply(*std::move(reply));
    if (!assigned) co_return std::unexpected(assigned.error());
    if (step) step = co_await read_body_and_serve();
    if (step) co_return exchange_->is_reusable();
    const bool unread = parser_ && !parser_->is_done();
    if (unread || step.error().code() == Errc::kCancelled) co_return std::unexpected(step.error());
    co_return co_await send_reply(exchange_->error_reply(step.error()));
  }

  asio::awaitable<Result<void>> read_head(Clock::time_point deadline) {
    parser_ = std::make_unique<Parser>();
    parser_->header_limit(HttpServer::kHeaderBytesMax);
    parser_->body_limit(HttpServer::kBodyBytesMax);
    std::string& input = connection_->input();
    head_bytes_ = 0;
    std::ptrdiff_t lines = 0;
    while (true) {
      speaks_http2_ = head_bytes_ == 0 && input.starts_with("PRI * HTTP/2.0");
      if (speaks_http2_) co_return fail(Errc::kUnsupported, std::string(kHttp2Advice));
      const std::size_t before = input.size();
      lines += std::ranges::count(input, '\n');
      Result<void> step = parse(*parser_, input);
      head_bytes_ += before - input.size();
      const std::ptrdiff_t unparsed_lines = std::ranges::count(input, '\n');
      lines -= unparsed_lines;
      if (step && lines + (parser_->is_header_done() ? 0 : unparsed_lines) > kHeadLinesMax) {
        step = fail(
            Errc::kTooLarge,
            fmt::format("the request has too many headers; the limit is {} lines", kHeadLinesMax));
      }
      // Older versions of Beast apply their limit to each call.
      if (step && head_bytes_ > HttpServer::kHeaderBytesMax) {
        step = fail(Errc::kInvalidArgument, "malformed HTTP request: header limit exceeded");
      }
      if (!step || parser_->is_header_done()) co_return step;
      step = charge_head();
      if (!step) co_return step;
      // The parser rescans an incomplete head for each chunk.
      const std::size_t chunk = std::max(kHeadChunkBytes, input.size());
      const bool received = co_await connection_->receive(chunk, deadline);
      if (!received) co_return connection_lost();
    }
  }

  // Even the first read of a new connection can hold a thousand parameters.
  asio::awaitable<Result<void>> yield_if_url_is_costly() {
    constexpr std::ptrdiff_t kUsualPartsMax = 64;
    const std::string_view url = view_of(parser_->get().target());
    if (std::ranges::count(url, '&') + std::ranges::count(url, '/') > kUsualPartsMax) {
      const Result<void> charged = charge_head();
      if (!charged) co_return charged;
      const bool open = co_await connection_->yield(Clock::now() + kSilenceMax);
      if (!open) co_return connection_lost();
    }
    co_return Result<void>();
  }

  void begin_exchange(Exchange::Options options) {
    options.loopback = server_.loopback;
    options.tls = connection_->tls();
    options.hsts = server_.options.hsts;
    options.caller = caller_;
    options.io_thread = loop_.number;
    if (parser_) {
      options.caller.name = view_of(parser_->get()["User-Agent"]).substr(0, kCallerNameMax);
    }
    exchange_ =
        std::make_unique<Exchange>(connection_->socket(), Request(), options, server_.stopping);
  }

  // A connection belongs to the account of its latest request.
  Result<void> assign_connection() {
    const std::string& name = exchange_->account().name;
    if (!name.empty()) return connection_->charge_to(name);
    if (server_.application.requires_login()) connection_->clear_account();
    return {};
  }

  Result<void> charge_head() {
    auto fields =
        static_cast<std::size_t>(std::distance(parser_->get().begin(), parser_->get().end()));
    if (exchange_) {
      const Request& request = exchange_->request();
      fields += request.headers.size() + request.parameters.size() + request.path.size();
    }
    return connection_->charge_head(2 * head_bytes_ + fields * kFieldBytes);
  }

  asio::awaitable<Result<void>> admit() {
    Application& application = server_.application;
    Result<void> admitted = application.admit(*exchange_);
    if (admitted) co_return admitted;
    const Result<void> charged = charge_head();
    if (!charged) co_return charged;
    // The cached users may be stale, or a JWT needs to be verified. Then check again.
    const Clock::time_point started = Clock::now();
    const auto result = std::make_shared<std::optional<Result<void>>>();
    application.confirm(
        *exchange_, admitted.error(),
        [result, tasks = loop_.tasks, wake = connection_->waker()](Result<void> current) {
          tasks->post([result, current = std::move(current)] { *result = current; });
          wake();
        });
    co_await connection_->wait_until([&result] { return result->has_value(); },
                                     Clock::now() + kConfirmMax);
    // A provider may have used up the time for the login, and the client needs the reply.
    const bool was_slow = Clock::now() - started > net::kLoginDeadline - kLinger;
    if (was_slow) connection_->extend_login_deadline(Clock::now() + kLinger);
    admitted =
        result->value_or(fail(Errc::kUnavailable, "cannot look up permissions now; retry later"));
    if (admitted) admitted = application.admit(*exchange_);
    if (!admitted) application.on_refusal(*exchange_, admitted.error());
    co_return admitted;
  }

  // Takes nothing from the pools: admit() has limited the body, and the login slot covers it.
  asio::awaitable<Result<bool>> serve_login() {
    head_bytes_ += parser_->content_length().value_or(0);
    const Result<void> step = co_await read_body();
    if (!step) co_return std::unexpected(step.error());
    exchange_->request().body = std::move(parser_->get().body());
    const auto reply = std::make_shared<std::optional<Reply>>();
    server_.application.start_login(
        *exchange_, [reply, tasks = loop_.tasks, wake = connection_->waker()](Reply made) {
          tasks->post([reply, made = std::move(made)] { *reply = made; });
          wake();
        });
    co_await connection_->wait_until([&reply] { return reply->has_value(); },
                                     Clock::now() + kLoginStepMax);
    connection_->extend_login_deadline(Clock::now() + kLinger);
    const Error late(Errc::kUnavailable, "the login has timed out; retry");
    // Otherwise these requests could keep a login slot forever.
    exchange_->close_after_reply();
    co_return co_await send_reply(reply->value_or(reply_to(late)));
  }

  asio::awaitable<Result<void>> read_body_and_serve() {
    const Clock::time_point started = Clock::now();
    Result<void> step = co_await acquire_body_memory(started + HttpServer::kWaitMax);
    // The time for sending the body does not count.
    Clock::duration wait_max = HttpServer::kWaitMax - (Clock::now() - started);
    if (step) step = co_await read_body();
    if (!step) co_return step;
    if (parser_->chunked()) settle_chunked_body();
    exchange_->request().body = std::move(parser_->get().body());
    parser_.reset();
    const bool follows = server_.application.follows(exchange_->request());
    if (follows) exchange_->stop_on(server_.draining);
    if (follows) wait_max = std::min<Clock::duration>(wait_max, kFollowWaitMax);
    const net::Budget& pool = follows ? server_.budgets.live_tails : server_.budgets.http_workers;
    const Result<net::Grant> thread = co_await acquire(pool, 1, Clock::now() + wait_max);
    if (!thread) co_return std::unexpected(thread.error());
    co_return co_await run_handler();
  }

  // The memory that the request should hold for a body of this size.
  [[nodiscard]] std::size_t memory_for(std::size_t body_bytes) const {
    if (exchange_->account().direction != net::Account::Direction::kWrite) return body_bytes;
    return memory_estimate(exchange_->request(), body_bytes,
                           server_.budgets.memory.largest_grant());
  }

  // Now that the size of a chunked body is known, the grant becomes that of any other body.
  void settle_chunked_body() {
    std::string& body = parser_->get().body();
    body.shrink_to_fit();
    net::Grant& memory = exchange_->memory();
    const std::size_t wanted = memory_for(body.size());
    if (wanted <= memory.units()) return memory.shrink(memory.units() - wanted);
    static_cast<void>(memory.grow_up_to(wanted - memory.units()));
  }

  asio::awaitable<Result<void>> acquire_body_memory(Clock::time_point deadline) {
    const net::Budget& pool = server_.budgets.memory;
    // Without a body there is nothing to wait for.
    Result<net::Grant> memory = pool.try_acquire(exchange_->account(), 0);
    if (!parser_->is_done()) {
      const std::size_t bytes = parser_->chunked()
                                    ? pool.options().units / kChunkedBodiesPerPool
                                    : memory_for(parser_->content_length().value_or(0));
      memory = co_await acquire(pool, bytes, deadline);
    }
    if (!memory) co_return std::unexpected(memory.error());
    exchange_->memory() = *std::move(memory);
    co_return Result<void>();
  }

  // Waits for units of a pool, without a thread.
  asio::awaitable<Result<net::Grant>> acquire(net::Budget pool, std::size_t units,
                                              Clock::time_point deadline) {
    Result<net::Grant> grant = pool.acquire(exchange_->account(), units, connection_->waker());
    while (grant && !grant->ready()) {
      const bool ready =
          co_await connection_->wait_until([&grant] { return grant->ready(); },
                                           std::min(deadline, Clock::now() + kCheckClientEvery));
      if (ready) break;
      // A client that has given up sends the request again, and this copy would be a duplicate.
      if (!exchange_->is_open()) co_return connection_lost();
      if (Clock::now() >= deadline) co_return std::unexpected(pool.exhausted());
    }
    co_return grant;
  }

  asio::awaitable<Result<void>> read_body() {
    if (parser_->is_done()) co_return Result<void>();
    if (ascii_lowercase(exchange_->request().header("expect")) == "100-continue") {
      co_await connection_->send("HTTP/1.1 100 Continue\r\n\r\n", Clock::now() + kSilenceMax);
    }
    parser_->eager(true);
    while (true) {
      const Result<void> parsed = parse_body();
      if (!parsed || parser_->is_done()) co_return parsed;
      const bool received =
          co_await connection_->receive(Transport::kChunkBytes, Clock::now() + kSilenceMax);
      if (!received) co_return connection_lost();
    }
  }

  Result<void> parse_body() {
    std::string& input = connection_->input();
    if (parser_->chunked()) {
      TRY(extend_body(parser_->get().body(), input.size(), exchange_->memory()));
    }
    TRY(parse(*parser_, input));
    // The parser consumes a chunk header or the trailer only when it is complete.
    if (input.size() > HttpServer::kHeaderBytesMax) {
      return fail(Errc::kInvalidArgument, "malformed HTTP request: a chunk header is too long");
    }
    return charge_head();
  }

  // The socket belongs to the worker until it has replied.
  asio::awaitable<Result<void>> run_handler() {
    std::atomic<bool> done = false;
    WorkPool::Item task = [this, &done, wake = connection_->waker()] {
      try {
        server_.application.serve(*exchange_);
      } catch (const std::exception& error) {
        const Error failed(Errc::kInternal, fmt::format("the request failed: {}", error.what()));
        if (!exchange_->has_started()) exchange_->reply(exchange_->error_reply(failed));
      }
      done = true;
      wake();
    };
    if (!server_.workers.submit(task)) {
      co_return fail(Errc::kUnavailable, "this node cannot start a thread for the request");
    }
    // Only a connection without an account can be evicted, so nothing ends this wait early.
    const bool ended =
        co_await connection_->wait_until([&done] { return done.load(); }, Clock::time_point::max());
    CHECK(ended);
    co_return Result<void>();
  }

  // Replies from the I/O thread. Returns true if the connection can serve another request.
  asio::awaitable<bool> send_reply(Reply reply) {
    const Clock::time_point deadline = Clock::now() + kSilenceMax;
    const bool has_body = exchange_->request().method != "HEAD";
    std::string head = exchange_->head_of(reply);
    // NOLINTBEGIN(clang-analyzer-core.CallAndMessage): it does not model the coroutine frame.
    if (has_body) head += reply.body;
    bool sent = co_await connection_->send(head, deadline);
    // NOLINTEND(clang-analyzer-core.CallAndMessage)
    if (sent && has_body) sent = co_await connection_->send(reply.static_body, deadline);
    co_return sent && exchange_->options().keep_alive;
  }

  ServerState& server_;
  LoopState& loop_;
  const std::shared_ptr<Connection> connection_;
  Caller caller_;
  const std::string reached_at_;
  // State of the current request. The exchange holds the grant for the body, so it is destroyed
  // last.
  std::unique_ptr<Exchange> exchange_;
  std::unique_ptr<Parser> parser_;
  std::size_t head_bytes_ = 0;
  // A new connection is not idle, because its client is about to send a request.
  Clock::time_point idle_since_ = Clock::time_point::max();
  bool speaks_http2_ = false;
};

}  // namespace

class HttpServer::Impl {
 public:
  Impl(HttpServerOptions options, net::Budgets budgets, Application& application)
      : server_{.options = std::move(options),
                .budgets = std::move(budgets),
                .application = application} {
    for (std::size_t i = 0; i < threads_.count(); ++i) {
      const auto tasks = std::make_shared<TaskQueue>(threads_.context(i));
      loops_.push_back({.number = i, .tasks = tasks});
      schedulers_.emplace_back(
          [tasks](net::FairCpuScheduler::Task round) { tasks->post(std::move(round)); });
    }
  }

  Result<void> start() {
    const HttpServerOptions& options = server_.options;
    boost::system::error_code error;
    const auto found = tcp::resolver(acceptor_.get_executor())
                           .resolve(options.host == "localhost" ? "127.0.0.1" : options.host,
                                    std::to_string(options.port), tcp::resolver::passive, error);
    const tcp::endpoint endpoint = error ? tcp::endpoint() : found.begin()->endpoint();
    if (!error) acceptor_.open(endpoint.protocol(), error);
    if (!error) acceptor_.set_option(tcp::acceptor::reuse_address(true), error);
    if (!error) acceptor_.non_blocking(true, error);
    if (!error) acceptor_.bind(endpoint, error);
    if (!error && options.listen_delay.count() == 0)
      acceptor_.listen(asio::socket_base::max_listen_connections, error);
    if (error) {
      return fail(Errc::kUnavailable, fmt::format("cannot serve HTTP on {}:{}: {}", options.host,
                                                  options.port, error.message()));
    }
    port_ = acceptor_.local_endpoint().port();
    asio::co_spawn(acceptor_.get_executor(), accept(), asio::detached);
    return {};
  }

  void drain() { asio::co_spawn(acceptor_.get_executor(), run_drain(), asio::detached); }
  void wait_drained(Clock::time_point deadline) { drained_.get_future().wait_until(deadline); }

  void begin_stop() { server_.stopping = server_.draining = true; }

  void stop() {
    begin_stop();
    server_.workers.stop();
    for (const LoopState& loop : loops_) loop.tasks->close();
    threads_.stop();
  }

  [[nodiscard]] std::uint16_t port() const { return port_; }
  [[nodiscard]] std::size_t connections() const { return server_.connections; }

 private:
  // The number of a loop, and an origin.
  using BacklogKey = std::pair<std::size_t, std::string>;

  // How many connections an origin may start per turn. The loops divide this number.
  static constexpr std::size_t kServedAtOnceMax = 16;

  // A burst of all the connections that one user may have should fit into the backlogs. Resources
  // reserves the descriptors.
  [[nodiscard]] std::size_t waiting_max() const {
    const std::size_t share = server_.budgets.connections.options().units / 2;
    return std::min(std::max(share, server_.budgets.logins.options().slots), net::kHttpBacklogMax);
  }

  asio::awaitable<void> run_drain() {
    server_.draining = true;
    // Closing the port resets the connections in the kernel's backlog, whose requests were sent.
    boost::system::error_code error;
    while (!error && waiting_ < waiting_max())
      enqueue(next_loop_, acceptor_.accept(threads_.context(next_loop_), error));
    acceptor_.close(error);
    // The pause comes first, because accept() may have yet to receive its last connection.
    // A connection gets its session before it leaves waiting_, so this order of reads misses none.
    for (bool open = true; open; open = waiting_ > 0 || server_.connections > 0) {
      for (LoopState& loop : loops_) {
        loop.tasks->post([&loop] {
          for (HttpSession* const session : loop.sessions) session->end_if_idle();
        });
      }
      asio::steady_timer pause(acceptor_.get_executor(), std::chrono::milliseconds(10));
      co_await pause.async_wait(kAwait);
    }
    drained_.set_value();
  }

  // Every connection is accepted, because the kernel's backlog is one queue for all clients.
  asio::awaitable<void> accept() {
    if (server_.options.listen_delay.count() > 0) {
      asio::steady_timer delay(acceptor_.get_executor(), server_.options.listen_delay);
      co_await delay.async_wait(kAwait);
      boost::system::error_code ignored;
      acceptor_.listen(asio::socket_base::max_listen_connections, ignored);
    }
    while (acceptor_.is_open()) {
      std::size_t loop = next_loop_;
      auto [error, socket] = co_await acceptor_.async_accept(threads_.context(loop), kAwait);
      if (error) {
        // Out of descriptors. Clients wait in the backlog until others have left.
        asio::steady_timer pause(acceptor_.get_executor(), std::chrono::milliseconds(100));
        co_await pause.async_wait(kAwait);
        continue;
      }
      // Each wait lets all time slices run once. A new client must not need hundreds of these
      // rounds to get through the kernel's backlog.
      const std::size_t accepted_max = std::max(kServedAtOnceMax, waiting_max() / 32);
      for (std::size_t accepted = 1; !error; ++accepted) {
        enqueue(loop, std::move(socket));
        if (accepted == accepted_max) break;
        loop = next_loop_;
        socket = acceptor_.accept(threads_.context(loop), error);
      }
    }
  }

  // Adds a connection to its origin's backlog on `loop`, to whose context the socket belongs. If
  // too many wait, the longest backlog loses its newest.
  void enqueue(std::size_t loop, tcp::socket socket) EXCLUDES(mutex_) {
    const BacklogKey key(loop, origin_of(socket));
    if (key.second.empty()) return;
    next_loop_ = (loop + 1) % loops_.size();
    {
      const MutexLock lock(mutex_);
      const auto [backlog, is_new] = backlogs_.try_emplace(key);
      backlog->second.push_back(std::move(socket));
      if (++waiting_ > waiting_max()) {
        const auto length = [](const auto& each) { return each.second.size(); };
        std::ranges::max_element(backlogs_, {}, length)->second.pop_back();
        --waiting_;
      }
      if (!is_new) return;
    }
    asio::dispatch(threads_.context(loop), [this, key] { serve_backlog(key); });
  }

  // Removes the oldest connection of a backlog, or the backlog itself if it is empty.
  std::optional<tcp::socket> dequeue(const BacklogKey& key) EXCLUDES(mutex_) {
    const MutexLock lock(mutex_);
    std::deque<tcp::socket>& backlog = backlogs_.at(key);
    if (backlog.empty()) {
      backlogs_.erase(key);
      return std::nullopt;
    }
    tcp::socket socket = std::move(backlog.front());
    backlog.pop_front();
    return socket;
  }

  // Waits behind the origin's new connections. If they started faster than their time slice lets
  // them finish, they would evict each other from the login slots, and those of other origins too.
  // Runs on the backlog's loop.
  void serve_backlog(const BacklogKey& key) {
    schedulers_[key.first].wait(key.second, [this, key] {
      for (std::size_t served = 0; served < kServedAtOnceMax; served += loops_.size()) {
        std::optional<tcp::socket> socket = dequeue(key);
        if (!socket) return;
        serve(loops_[key.first], *std::move(socket), key.second);
        --waiting_;
      }
      serve_backlog(key);
    });
  }

  void serve(LoopState& loop, tcp::socket socket, const std::string& origin) {
    Caller caller = caller_of(socket);
    std::string reached_at = reached_address(socket);
    if (caller.address.empty()) return;
    auto connection = std::make_shared<Connection>(std::move(socket), origin, server_.budgets,
                                                   schedulers_[loop.number], loop.tasks);
    auto session = std::make_unique<HttpSession>(server_, loop, std::move(connection),
                                                 std::move(caller), std::move(reached_at));
    asio::co_spawn(threads_.context(loop.number), HttpSession::run(std::move(session)),
                   asio::detached);
  }

  // These two outlive threads_, whose destructor destroys the sessions.
  ServerState server_;
  std::deque<LoopState> loops_;
  std::uint16_t port_ = 0;
  net::EventLoopPool threads_{{.count = server_.options.threads, .name = "http"}};
  // One for each loop. Destroyed before threads_, to which they then hand the sessions that wait
  // for a turn.
  std::deque<net::FairCpuScheduler> schedulers_;
  // Accepted connections that have no session yet, and their number. Each entry has one turn of
  // serve_backlog() waiting. The loops share them, so that one limit covers all their descriptors.
  Mutex mutex_;
  std::map<BacklogKey, std::deque<tcp::socket>> backlogs_ GUARDED_BY(mutex_);
  std::atomic<std::size_t> waiting_ = 0;
  // These two are used on the first loop.
  tcp::acceptor acceptor_{threads_.context(0)};
  std::size_t next_loop_ = 0;
  std::promise<void> drained_;
};

HttpServer::HttpServer(HttpServerOptions options, net::Budgets budgets, Application& application)
    : impl_(std::make_unique<Impl>(std::move(options), std::move(budgets), application)) {}
HttpServer::~HttpServer() { stop(); }
Result<void> HttpServer::start() { return impl_->start(); }
std::uint16_t HttpServer::port() const { return impl_->port(); }
void HttpServer::drain() { impl_->drain(); }
void HttpServer::wait_drained(Clock::time_point deadline) { impl_->wait_drained(deadline); }
void HttpServer::begin_stop() { impl_->begin_stop(); }
void HttpServer::stop() { impl_->stop(); }
std::size_t HttpServer::connections() const { return impl_->connections(); }

}  // namespace lignum::server::http
