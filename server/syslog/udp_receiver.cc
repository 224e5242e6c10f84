#include "server/syslog/udp_receiver.h"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <linux/sock_diag.h>
#include <netdb.h>
#include <netinet/in.h>
#include <sys/poll.h>
#include <sys/socket.h>
#include <sys/types.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <thread>
#include <utility>
#include <vector>

#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "server/settings/options.h"
#include "server/syslog/message_decoder.h"
#include "server/syslog/receiver_context.h"
#include "storage/io/thread_name.h"

namespace lignum::server::syslog {

namespace {

// No datagram is larger.
constexpr std::size_t kDatagramBytesMax = std::size_t{64} << 10;
// The kernel limits this to net.core.rmem_max.
constexpr int kReceiveBufferBytes = 8 << 20;

HostPort endpoint_of(const sockaddr_storage& address) {
  std::array<char, INET6_ADDRSTRLEN> text{};
  if (address.ss_family == AF_INET) {
    const auto& v4 = reinterpret_cast<const sockaddr_in&>(address);
    ::inet_ntop(AF_INET, &v4.sin_addr, text.data(), text.size());
    return {.host = text.data(), .port = ntohs(v4.sin_port)};
  }
  const auto& v6 = reinterpret_cast<const sockaddr_in6&>(address);
  ::inet_ntop(AF_INET6, &v6.sin6_addr, text.data(), text.size());
  return {.host = canonical_address(text.data()), .port = ntohs(v6.sin6_port)};
}

}  // namespace

// A datagram always fits into one record, so the decoder needs no name for parts.
UdpReceiver::UdpReceiver(const ReceiverContext& context)
    : context_(context), decoder_(context.stream, {}) {}

UdpReceiver::~UdpReceiver() {
  if (socket_ < 0) return;
  stopping_ = true;
  // Linux reports ENOTCONN for a socket without a peer, but still wakes poll().
  ::shutdown(socket_, SHUT_RD);
  if (thread_.joinable()) thread_.join();
  ::close(socket_);
}

Result<std::uint16_t> UdpReceiver::start(const HostPort& address) {
  const auto refuse = [&address](std::string_view why) {
    return fail(Errc::kUnavailable,
                fmt::format("cannot listen on {}:{}: {}", address.host, address.port, why));
  };
  addrinfo hints{};
  hints.ai_flags = AI_PASSIVE;
  hints.ai_socktype = SOCK_DGRAM;
  addrinfo* first = nullptr;
  const std::string port = std::to_string(address.port);
  if (const int error = ::getaddrinfo(address.host.c_str(), port.c_str(), &hints, &first)) {
    return refuse(::gai_strerror(error));
  }
  const std::unique_ptr<addrinfo, decltype(&::freeaddrinfo)> found(first, ::freeaddrinfo);
  socket_ = ::socket(found->ai_family, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  sockaddr_storage bound{};
  socklen_t size = sizeof bound;
  if (socket_ < 0 || ::bind(socket_, found->ai_addr, found->ai_addrlen) != 0 ||
      ::getsockname(socket_, reinterpret_cast<sockaddr*>(&bound), &size) != 0) {
    return refuse(std::generic_category().message(errno));
  }
  ::setsockopt(socket_, SOL_SOCKET, SO_RCVBUF, &kReceiveBufferBytes, sizeof kReceiveBufferBytes);
  thread_ = std::thread([this] { run(); });
  return endpoint_of(bound).port;
}

void UdpReceiver::run() {
  // More than the receive buffer holds. The limit keeps a flood from delaying the shutdown.
  constexpr int kFinalDatagramsMax = 32'768;
  constexpr int kDatagramsPerRound = 256;
  set_thread_name("syslog-udp");
  std::vector<char> buffer(kDatagramBytesMax);
  for (bool last = false; !last;) {
    pollfd readable{.fd = socket_, .events = POLLIN, .revents = 0};
    ::poll(&readable, 1, -1);
    last = stopping_;
    int left = last ? kFinalDatagramsMax : kDatagramsPerRound;
    while (left > 0 && receive(buffer)) --left;
    count_kernel_drops();
  }
}

bool UdpReceiver::receive(std::span<char> buffer) {
  sockaddr_storage from{};
  socklen_t size = sizeof from;
  const ssize_t bytes = ::recvfrom(socket_, buffer.data(), buffer.size(), 0,
                                   reinterpret_cast<sockaddr*>(&from), &size);
  if (bytes < 0) return false;
  const HostPort peer = endpoint_of(from);
  const std::string& sender = peer.host;
  if (sender != admitted_ && !context_.admits(peer)) {
    ++context_.counters.dropped_not_allowed;
    return true;
  }
  admitted_ = sender;
  Chunk chunk;
  decoder_.decode({.text = {buffer.data(), static_cast<std::size_t>(bytes)}},
                  context_.parse_options(sender), chunk);
  // This account differs from that of the sender's connections, which may keep theirs full.
  context_.queue.offer({.name = sender, .direction = net::Account::Direction::kWrite},
                       std::move(chunk));
  return true;
}

// SO_RXQ_OVFL reports the same counter, but only with the next datagram, so the drops at the end of
// a burst would stay uncounted.
void UdpReceiver::count_kernel_drops() {
  std::array<std::uint32_t, SK_MEMINFO_VARS> values{};
  socklen_t size = sizeof values;
  if (::getsockopt(socket_, SOL_SOCKET, SO_MEMINFO, values.data(), &size) != 0) return;
  const std::uint32_t drops = values[SK_MEMINFO_DROPS];
  context_.counters.dropped_by_kernel += drops - std::exchange(kernel_drops_, drops);
}

}  // namespace lignum::server::syslog
