#include "jepsen/live/features/webhook_receiver.h"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <netinet/in.h>
#include <sys/poll.h>
#include <sys/socket.h>
#include <sys/types.h>

#include <array>
#include <chrono>
#include <cstddef>
#include <cstdlib>
#include <optional>
#include <string>
#include <string_view>

#include <unistd.h>
#include "jepsen/live/process.h"
#include "raft/base/check.h"

namespace lignum::jepsen::live {

namespace {

bool becomes_readable(const cluster::Handle& socket, std::chrono::milliseconds timeout) {
  pollfd event{.fd = socket.get(), .events = POLLIN, .revents = 0};
  return ::poll(&event, 1, static_cast<int>(timeout.count())) == 1;
}

// Returns nullopt while the request is incomplete.
std::optional<std::string> body_of(const std::string& request) {
  constexpr std::string_view kLength = "Content-Length: ";
  constexpr std::string_view kHeadEnd = "\r\n\r\n";
  const std::size_t length = request.find(kLength);
  const std::size_t end = request.find(kHeadEnd);
  if (end == std::string::npos || length > end) return std::nullopt;
  std::string body = request.substr(end + kHeadEnd.size());
  if (body.size() < std::strtoull(&request[length + kLength.size()], nullptr, 10)) {
    return std::nullopt;
  }
  return body;
}

}  // namespace

WebhookReceiver::WebhookReceiver(const std::string& address)
    : listener_(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0)) {
  sockaddr_in local{};
  local.sin_family = AF_INET;
  socklen_t size = sizeof(local);
  CHECK(::inet_pton(AF_INET, address.c_str(), &local.sin_addr) == 1);
  CHECK(::bind(listener_.get(), reinterpret_cast<sockaddr*>(&local), size) == 0);
  CHECK(::listen(listener_.get(), SOMAXCONN) == 0);
  CHECK(::getsockname(listener_.get(), reinterpret_cast<sockaddr*>(&local), &size) == 0);
  url_ = fmt::format("http://{}:{}/", address, ntohs(local.sin_port));
}

std::optional<std::string> WebhookReceiver::receive(std::chrono::milliseconds timeout) {
  constexpr std::chrono::seconds kSilenceMax{3};
  constexpr std::string_view kReply = "HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n";
  if (!becomes_readable(listener_, timeout)) return std::nullopt;
  const cluster::Handle peer(::accept4(listener_.get(), nullptr, nullptr, SOCK_CLOEXEC));
  std::string request;
  std::array<char, 16384> buffer{};
  while (peer.get() >= 0 && becomes_readable(peer, kSilenceMax)) {
    const ssize_t count = ::recv(peer.get(), buffer.data(), buffer.size(), 0);
    if (count <= 0) break;
    request.append(buffer.data(), static_cast<std::size_t>(count));
    if (auto body = body_of(request)) {
      ::send(peer.get(), kReply.data(), kReply.size(), MSG_NOSIGNAL);
      return body;
    }
  }
  return std::nullopt;
}

}  // namespace lignum::jepsen::live
