#pragma once

// A Kafka test client that uses a real TCP connection.

#include <arpa/inet.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

#include <cerrno>
#include <cstddef>
#include <cstdint>
#include <stdexcept>
#include <string>
#include <string_view>

#include "raft/base/check.h"
#include "tests/server/kafka/test_client.h"

namespace lignum::server::kafka {

// One blocking connection to 127.0.0.1. Every wait throws after kDeadlineSeconds.
class SocketClient final : public TestClient {
 public:
  static constexpr int kDeadlineSeconds = 40;

  explicit SocketClient(std::uint16_t port) : socket_(::socket(AF_INET, SOCK_STREAM, 0)) {
    const timeval deadline{.tv_sec = kDeadlineSeconds, .tv_usec = 0};
    ::setsockopt(socket_, SOL_SOCKET, SO_RCVTIMEO, &deadline, sizeof deadline);
    ::setsockopt(socket_, SOL_SOCKET, SO_SNDTIMEO, &deadline, sizeof deadline);
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_port = htons(port);
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    CHECK(::connect(socket_, reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0);
  }
  ~SocketClient() override { ::close(socket_); }

  void write(std::string_view bytes) override {
    while (!bytes.empty()) {
      const auto sent = ::send(socket_, bytes.data(), bytes.size(), MSG_NOSIGNAL);
      if (sent <= 0) throw std::runtime_error("cannot send to the node");
      bytes.remove_prefix(static_cast<std::size_t>(sent));
    }
  }

 private:
  std::string read() override {
    std::string bytes(std::size_t{1} << 20, '\0');
    const auto got = ::recv(socket_, bytes.data(), bytes.size(), 0);
    if (got < 0 && errno != ECONNRESET) throw std::runtime_error("the node does not reply");
    bytes.resize(got < 0 ? 0 : static_cast<std::size_t>(got));
    return bytes;
  }

  int socket_;
};

}  // namespace lignum::server::kafka
