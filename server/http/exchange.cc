#include "server/http/exchange.h"

#include <fmt/chrono.h>
#include <fmt/format.h>
#include <sys/poll.h>

#include <algorithm>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <chrono>
#include <cstddef>
#include <string>
#include <string_view>

#include "raft/base/error.h"
#include "server/http/request.h"
#include "server/http/transport.h"
#include "storage/text/utf8.h"

namespace lignum::server::http {

namespace {

std::string_view reason_of(unsigned status) {
  switch (status) {
    case 200:
      return "OK";
    case 201:
      return "Created";
    case 204:
      return "No Content";
    case 304:
      return "Not Modified";
    case 400:
      return "Bad Request";
    case 401:
      return "Unauthorized";
    case 403:
      return "Forbidden";
    case 404:
      return "Not Found";
    case 405:
      return "Method Not Allowed";
    case 409:
      return "Conflict";
    case 410:
      return "Gone";
    case 413:
      return "Content Too Large";
    case 415:
      return "Unsupported Media Type";
    case 429:
      return "Too Many Requests";
    case 431:
      return "Request Header Fields Too Large";
    case 501:
      return "Not Implemented";
    case 503:
      return "Service Unavailable";
    case 504:
      return "Gateway Timeout";
    default:
      return status < 500 ? "Error" : "Internal Server Error";
  }
}

// RFC 9110, 5.6.7.
std::string date_header() {
  const auto now = std::chrono::floor<std::chrono::seconds>(std::chrono::system_clock::now());
  return fmt::format("Date: {:%a, %d %b %Y %H:%M:%S} GMT\r\n", now);
}

// Replies contain text that writers of records control, so a browser must never guess their type.
std::string security_headers(const Request& request, const Exchange::Options& options) {
  std::string headers = "X-Content-Type-Options: nosniff\r\n";
  // HSTS (RFC 6797) applies to all ports of a host. Through a tunnel to localhost, it would make
  // the browser refuse every other plaintext server on the user's machine.
  const std::string_view host = request.header("host");
  const std::string_view name = host.substr(0, host.find(':'));
  if (options.tls != nullptr && options.hsts && !name.empty() && name != "localhost") {
    headers += fmt::format("Strict-Transport-Security: max-age={}\r\n",
                           *options.hsts / std::chrono::seconds(1));
  }
  return headers;
}

}  // namespace

unsigned status_of(const Error& error) {
  switch (error.code()) {
    case Errc::kInvalidArgument:
      return 400;
    case Errc::kUnauthenticated:
      return 401;
    case Errc::kPermissionDenied:
      return 403;
    case Errc::kNotFound:
      return 404;
    case Errc::kAlreadyExists:
    case Errc::kOffsetMismatch:
    case Errc::kOutOfSequence:
    case Errc::kUnknownProducer:
    case Errc::kProducerFenced:
    case Errc::kOtherHistory:
    case Errc::kConflict:
      return 409;
    case Errc::kOffsetOutOfRange:
    case Errc::kTrimmed:
      return 410;
    case Errc::kTooLarge:
      return 413;
    case Errc::kUnsupportedMedia:
      return 415;
    case Errc::kOverloaded:
    case Errc::kTooManyFiles:
      return 429;
    case Errc::kUnsupported:
      return 501;
    case Errc::kNotLeader:
    case Errc::kUnavailable:
    case Errc::kTimeout:
    case Errc::kNoSpace:
    case Errc::kShuttingDown:
    case Errc::kCancelled:
    case Errc::kSkew:
    case Errc::kHalted:
      return 503;
    case Errc::kUnknownOutcome:
      return 504;
    case Errc::kCorrupt:
    case Errc::kIo:
    case Errc::kProtocol:
    case Errc::kLocked:
    case Errc::kInternal:
      return 500;
  }
  return 500;
}

std::string json_error_code(Errc code) {
  std::string name(errc_name(code));
  std::ranges::replace(name, '-', '_');
  return name;
}

Reply reply_to(const Error& error) {
  Reply reply{.status = status_of(error)};
  boost::json::object object;
  object["error"] = is_utf8(error.message()) ? error.message() : visible(error.message());
  object["code"] = json_error_code(error.code());
  reply.body = boost::json::serialize(object) + "\n";
  if (reply.status == 401) {
    reply.headers.emplace_back("WWW-Authenticate", "Basic realm=\"Lignum\", charset=\"UTF-8\"");
  }
  if (reply.status == 429) reply.headers.emplace_back("Retry-After", "1");
  if (reply.status == 503) reply.headers.emplace_back("Retry-After", "5");
  return reply;
}

bool Exchange::send(std::string_view bytes, bool more) {
  int waited_ms = 0;
  while (!bytes.empty() && !broken_) {
    const Transport::Transfer sent = transport_.write(bytes, more);
    if (sent.status == Transport::Status::kOk) {
      bytes.remove_prefix(sent.bytes);
      waited_ms = 0;
      continue;
    }
    broken_ =
        sent.status == Transport::Status::kClosed || waited_ms >= kIdleTimeoutMs || is_stopping();
    if (broken_) break;
    pollfd wait{.fd = transport_.socket(), .events = POLLOUT, .revents = 0};
    if (::poll(&wait, 1, kPollIntervalMs) == 0) waited_ms += kPollIntervalMs;
  }
  return !broken_;
}

std::string Exchange::head_of(const Reply& reply) const {
  const std::size_t bytes = reply.body.size() + reply.static_body.size();
  std::string head = fmt::format("HTTP/1.1 {} {}\r\n", reply.status, reason_of(reply.status));
  head += date_header() + security_headers(request_, options_);
  // A browser's disk cache would keep records after they were erased.
  const auto is_cache_control = [](const auto& header) { return header.first == "Cache-Control"; };
  if (std::ranges::none_of(reply.headers, is_cache_control)) head += "Cache-Control: no-store\r\n";
  if (bytes > 0) head += fmt::format("Content-Type: {}\r\n", reply.type);
  if (reply.status != 204 && reply.status != 304)
    head += fmt::format("Content-Length: {}\r\n", bytes);
  // A browser answers the challenge Basic with a password dialog, even for a script's request.
  const bool from_script =
      !request_.header("x-requested-with").empty() || request_.header("sec-fetch-mode") == "cors";
  for (const auto& [name, value] : reply.headers) {
    const bool replaced = from_script && name == "WWW-Authenticate";
    head += fmt::format("{}: {}\r\n", name, replaced ? "Bearer realm=\"Lignum\"" : value);
  }
  if (!options_.keep_alive) head += "Connection: close\r\n";
  return head + "\r\n";
}

void Exchange::reply(const Reply& reply) {
  started_ = true;
  const std::string_view body = reply.body.empty() ? reply.static_body : reply.body;
  const bool has_body = !body.empty() && request_.method != "HEAD";
  send(head_of(reply), has_body);
  if (has_body) send(body, false);
  ended_ = true;
}

void Exchange::begin(std::string_view type) {
  started_ = true;
  // Without chunked encoding, the end of the connection delimits the reply.
  if (!options_.chunks) options_.keep_alive = false;
  // Without X-Accel-Buffering, nginx holds followed records back until its buffer is full.
  send(fmt::format("HTTP/1.1 200 OK\r\n{}Content-Type: {}\r\nCache-Control: no-store\r\n"
                   "X-Accel-Buffering: no\r\n{}{}\r\n",
                   date_header() + security_headers(request_, options_), type,
                   options_.chunks ? "Transfer-Encoding: chunked\r\n" : "",
                   options_.keep_alive ? "" : "Connection: close\r\n"),
       false);
}

bool Exchange::write(std::string_view data) {
  if (data.empty()) return is_open();
  if (!options_.chunks) return send(data, false);
  return send(fmt::format("{:x}\r\n", data.size()), true) && send(data, true) &&
         send("\r\n", false);
}

void Exchange::end() {
  if (options_.chunks) send("0\r\n\r\n", false);
  ended_ = true;
}

Transport& Exchange::hand_over() {
  started_ = true;
  options_.keep_alive = false;
  return transport_;
}

bool Exchange::is_open() {
  if (broken_ || is_stopping()) return false;
  pollfd descriptor{.fd = transport_.socket(), .events = POLLRDHUP, .revents = 0};
  if (::poll(&descriptor, 1, 0) > 0 &&
      (descriptor.revents & (POLLRDHUP | POLLHUP | POLLERR)) != 0) {
    broken_ = true;
  }
  return !broken_;
}

}  // namespace lignum::server::http
