#pragma once

// A minimal blocking HTTP/1.1 client for tests.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace lignum::server::http {

// Returns how often `part` occurs in `text`.
[[nodiscard]] std::size_t count(std::string_view text, std::string_view part);

struct HttpReply {
  int status = 0;
  std::string head;
  // The body, with chunked framing removed.
  std::string body;
  // True if the entire response has arrived.
  bool complete = false;
};

// One blocking connection to 127.0.0.1. Every wait times out after kDeadlineSeconds.
class HttpClient {
 public:
  static constexpr int kDeadlineSeconds = 20;

  explicit HttpClient(std::uint16_t port);
  ~HttpClient();
  HttpClient(const HttpClient&) = delete;
  HttpClient& operator=(const HttpClient&) = delete;

  // Sends a request and returns the response. `head` holds extra header lines, each ending in CRLF.
  [[nodiscard]] HttpReply call(std::string_view method, std::string_view target,
                               std::string_view body = {}, std::string_view head = {});
  // Sends raw bytes.
  void send(std::string_view text) const;
  [[nodiscard]] HttpReply receive();
  // Reads a streaming response until its body contains `text` at least `times` times. Returns the
  // body, or an empty string on timeout or end of connection.
  [[nodiscard]] std::string receive_until(std::string_view text, std::size_t times);

 private:
  // Returns false if the connection has ended.
  bool read_more();
  [[nodiscard]] HttpReply parse() const;

  int socket_;
  std::string received_;
};

}  // namespace lignum::server::http
