#include "net/rpc/probe_server.h"

#include <fmt/format.h>

#include <boost/asio/awaitable.hpp>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/detached.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/address.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/asio/use_awaitable.hpp>
#include <boost/beast/core/flat_buffer.hpp>
#include <boost/beast/core/tcp_stream.hpp>
#include <boost/beast/http/empty_body.hpp>
#include <boost/beast/http/message.hpp>
#include <boost/beast/http/read.hpp>
#include <boost/beast/http/status.hpp>
#include <boost/beast/http/string_body.hpp>
#include <boost/beast/http/write.hpp>
#include <boost/system/system_error.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <future>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "raft/base/error.h"
#include "storage/io/thread_name.h"
#include "storage/text/encoding.h"

namespace lignum::net {

namespace {

namespace asio = boost::asio;
namespace http = boost::beast::http;

// Further connections wait in the kernel, so they cannot take the descriptors of the program.
constexpr int kProbeConnectionsMax = 8;
constexpr std::chrono::seconds kProbeRequestTimeout{3};

struct ProbeServer {
  ProbeServer() = default;
  ProbeServer(const ProbeServer&) = delete;
  ProbeServer& operator=(const ProbeServer&) = delete;
  ~ProbeServer() { io.stop(); }

  // Serves one connection after another, with one request each.
  asio::awaitable<void> serve() {
    for (asio::steady_timer pause(io);; co_await pause.async_wait(asio::use_awaitable)) {
      pause.expires_after({});
      try {
        boost::beast::tcp_stream stream(co_await acceptor.async_accept(asio::use_awaitable));
        stream.expires_after(kProbeRequestTimeout);
        boost::beast::flat_buffer buffer;
        http::request<http::empty_body> request;
        co_await http::async_read(stream, buffer, request, asio::use_awaitable);
        const std::string_view target = request.target();
        ProbeResponse response = handler(target.substr(0, target.find('?')));
        http::response<http::string_body> reply(http::int_to_status(response.status),
                                                request.version(), std::move(response.text));
        reply.set("Content-Type", "text/plain; version=0.0.4; charset=utf-8");
        reply.keep_alive(false);
        reply.prepare_payload();
        co_await http::async_write(stream, reply, asio::use_awaitable);
      } catch (const boost::system::system_error&) {
        // An accept fails again at once while the process has no free descriptor.
        pause.expires_after(std::chrono::milliseconds(100));
      }
    }
  }

  ProbeHandler handler;
  asio::io_context io{1};
  asio::ip::tcp::acceptor acceptor{io};
  // Declared last, because its destructor waits for the thread.
  std::future<void> thread;
};

}  // namespace

Result<std::shared_ptr<void>> serve_probes(std::string_view address, ProbeHandler handler) {
  const std::size_t colon = address.rfind(':');
  const auto port = parse_integer<std::uint16_t>(address.substr(colon + 1)).value_or(0);
  const std::string host(strip(address.substr(0, colon), "[]"));
  if (colon == std::string_view::npos || port == 0)
    return fail(Errc::kInvalidArgument,
                fmt::format("'{}' is not IP:PORT or :PORT, as in :7403", address));
  auto server = std::make_shared<ProbeServer>();
  server->handler = std::move(handler);
  try {
    boost::system::error_code no_ipv6;
    asio::ip::tcp::socket(server->io).open(asio::ip::tcp::v6(), no_ipv6);
    const std::string any = no_ipv6 ? "0.0.0.0" : "::";
    server->acceptor = {server->io, {asio::ip::make_address(host.empty() ? any : host), port}};
  } catch (const boost::system::system_error& error) {
    return fail(Errc::kIo, fmt::format("cannot listen on {}: {}", address, error.code().message()));
  }
  for (int i = 0; i < kProbeConnectionsMax; ++i)
    asio::co_spawn(server->io, server->serve(), asio::detached);
  server->thread = std::async(std::launch::async, [&io = server->io] {
    set_thread_name("probes");
    io.run();
  });
  return server;
}

}  // namespace lignum::net
