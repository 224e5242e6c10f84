#include "tests/server/http/http_client.h"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

#include <array>
#include <charconv>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "raft/base/check.h"

namespace lignum::server::http {

namespace {

constexpr std::string_view kHeadEnd = "\r\n\r\n";

// Appends the chunks in `framed` to `body`. Returns false if the last chunk is missing.
bool take_chunks(std::string_view framed, std::string& body) {
  while (true) {
    const std::size_t line = framed.find("\r\n");
    if (line == std::string_view::npos) return false;
    std::size_t bytes = 0;
    // NOLINTNEXTLINE(bugprone-suspicious-stringview-data-usage): the end is passed too.
    std::from_chars(framed.data(), framed.data() + line, bytes, 16);
    if (bytes == 0) return framed.starts_with("0\r\n\r\n");
    if (framed.size() < line + bytes + 4) return false;
    body += framed.substr(line + 2, bytes);
    framed.remove_prefix(line + bytes + 4);
  }
}

}  // namespace

std::size_t count(std::string_view text, std::string_view part) {
  std::size_t times = 0;
  for (std::size_t at = text.find(part); at != std::string_view::npos;
       at = text.find(part, at + 1)) {
    ++times;
  }
  return times;
}

HttpClient::HttpClient(std::uint16_t port) : socket_(::socket(AF_INET, SOCK_STREAM, 0)) {
  CHECK(socket_ >= 0);
  const timeval deadline{.tv_sec = kDeadlineSeconds, .tv_usec = 0};
  ::setsockopt(socket_, SOL_SOCKET, SO_RCVTIMEO, &deadline, sizeof deadline);
  ::setsockopt(socket_, SOL_SOCKET, SO_SNDTIMEO, &deadline, sizeof deadline);
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_port = htons(port);
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  CHECK(::connect(socket_, reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0);
}

HttpClient::~HttpClient() { ::close(socket_); }

void HttpClient::send(std::string_view text) const {
  while (!text.empty()) {
    const auto sent = ::send(socket_, text.data(), text.size(), MSG_NOSIGNAL);
    // The server may refuse a request before it has read all of it.
    if (sent <= 0) return;
    text.remove_prefix(static_cast<std::size_t>(sent));
  }
}

HttpReply HttpClient::call(std::string_view method, std::string_view target, std::string_view body,
                           std::string_view head) {
  std::string request =
      fmt::format("{} {} HTTP/1.1\r\nHost: localhost\r\n{}", method, target, head);
  if (!body.empty()) request += fmt::format("Content-Length: {}\r\n", body.size());
  send(request + "\r\n" + std::string(body));
  return receive();
}

bool HttpClient::read_more() {
  std::array<char, 65536> buffer{};
  const auto bytes = ::recv(socket_, buffer.data(), buffer.size(), 0);
  if (bytes <= 0) return false;
  received_.append(buffer.data(), static_cast<std::size_t>(bytes));
  return true;
}

HttpReply HttpClient::parse() const {
  HttpReply reply;
  const std::size_t end = received_.find(kHeadEnd);
  if (end == std::string::npos) return reply;
  reply.head = received_.substr(0, end + 2);
  const std::string_view rest = std::string_view(received_).substr(end + kHeadEnd.size());
  std::from_chars(reply.head.data() + 9, reply.head.data() + 12, reply.status);
  constexpr std::string_view kLength = "Content-Length: ";
  if (reply.head.contains("Transfer-Encoding: chunked")) {
    reply.complete = take_chunks(rest, reply.body);
  } else if (const std::size_t at = reply.head.find(kLength); at != std::string::npos) {
    std::size_t length = 0;
    std::from_chars(reply.head.data() + at + kLength.size(), reply.head.data() + end, length);
    reply.body = rest.substr(0, length);
    reply.complete = reply.body.size() == length;
  } else {
    reply.complete = true;
  }
  return reply;
}

HttpReply HttpClient::receive() {
  while (true) {
    HttpReply reply = parse();
    if (!reply.complete && read_more()) continue;
    received_.clear();
    return reply;
  }
}

std::string HttpClient::receive_until(std::string_view text, std::size_t times) {
  const auto until = std::chrono::steady_clock::now() + std::chrono::seconds(kDeadlineSeconds);
  while (std::chrono::steady_clock::now() < until) {
    const HttpReply reply = parse();
    if (count(reply.body, text) >= times) return reply.body;
    if (!read_more()) return {};
  }
  return {};
}

}  // namespace lignum::server::http
