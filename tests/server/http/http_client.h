#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace lignum::server::http {

struct HttpReply {
  int status = 0;
  std::string head;
  // Without the framing of chunks.
  std::string body;
  // Its end has arrived.
  bool whole = false;
};

// A client made of one blocking socket to 127.0.0.1. Every wait ends after kDeadlineSeconds.
class HttpClient {
 public:
  static constexpr int kDeadlineSeconds = 20;

  explicit HttpClient(std::uint16_t port);
  ~HttpClient();
  HttpClient(const HttpClient&) = delete;
  HttpClient& operator=(const HttpClient&) = delete;

  // `head`: lines of headers, each with its end.
  [[nodiscard]] HttpReply call(std::string_view method, std::string_view target,
                               std::string_view body = {}, std::string_view head = {});
  // Sends the text of a request as it is.
  void send(std::string_view text) const;
  [[nodiscard]] HttpReply receive();
  // Reads a reply that does not end until its body contains `text` so many times. Returns the body;
  // an empty one if that does not happen.
  [[nodiscard]] std::string receive_until(std::string_view text, std::size_t times);

 private:
  // Returns false if the connection has ended.
  bool read_more();
  [[nodiscard]] HttpReply parse() const;

  int socket_;
  std::string received_;
};

}  // namespace lignum::server::http
