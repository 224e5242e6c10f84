#include "net/client/client_socket.h"

#include <algorithm>
#include <boost/asio/buffer.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/write.hpp>
#include <boost/system/error_code.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/connection_string.h"
#include "net/client/name_lookup.h"
#include "net/proto/client.pb.h"
#include "net/proto/parse_proto.h"
#include "net/wire/message_framing.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "storage/text/encoding.h"

namespace lignum::net {

namespace {

namespace asio = boost::asio;
using boost::system::error_code;

// Maximum encrypted bytes per write.
constexpr std::size_t kEncryptedMax = std::size_t{1} << 20;

struct HostPort {
  std::string host;
  std::string port;
};

// Splits host:port or [v6]:port. The port is empty if there is none.
HostPort split(std::string_view address) {
  const std::size_t colon = address.rfind(':');
  if (colon == std::string_view::npos) {
    return {.host = std::string(address), .port = {}};
  }
  std::string_view host = address.substr(0, colon);
  if (host.size() >= 2 && host.front() == '[' && host.back() == ']') {
    host = host.substr(1, host.size() - 2);
  }
  return {.host = std::string(host), .port = std::string(address.substr(colon + 1))};
}

// Needed because the resolver accepts larger numbers and cuts them to 16 bits, which gives another
// port.
bool is_port(std::string_view text) { return parse_integer<std::uint16_t>(text).value_or(0) != 0; }

bool is_this_machine(const asio::ip::address& address) {
  if (address.is_v6() && address.to_v6().is_v4_mapped()) {
    return asio::ip::make_address_v4(asio::ip::v4_mapped, address.to_v6()).is_loopback();
  }
  return address.is_loopback();
}

// Writes everything in one system call. By default Asio writes at most 64 KiB at a time.
std::size_t write_all_condition(const error_code& error, std::size_t /*written*/) {
  return error ? 0 : std::numeric_limits<std::int32_t>::max();
}

}  // namespace

ClientSocket::ClientSocket(asio::io_context& io, Events& events, SocketId name,
                           const TransportSecurity& protection)
    : events_(events),
      name_(name),
      protection_(protection),
      socket_(io),
      dial_timer_(io),
      reader_(MessageLimits{}) {}

void ClientSocket::open(const std::string& address) {
  address_ = address;
  const HostPort parts = split(address);
  if (parts.host.empty() || !is_port(parts.port)) {
    asio::post(socket_.get_executor(), [self = shared_from_this()] {
      self->lose(Errc::kInvalidArgument,
                 "invalid endpoint; expected HOST:PORT, with a port from 1 to 65535");
    });
    return;
  }
  look_up_name(socket_.get_executor(), parts.host, parts.port,
               [self = shared_from_this()](error_code error, const auto& endpoints) {
                 if (error) {
                   self->lose(Errc::kUnavailable,
                              "cannot resolve the host name: " + error.message());
                 } else if (!self->closed_) {
                   self->connect(endpoints);
                 }
               });
}

void ClientSocket::connect(const asio::ip::tcp::resolver::results_type& found) {
  for (const auto& entry : found) {
    const bool allowed =
        protection_.tls || protection_.insecure || is_this_machine(entry.endpoint().address());
    if (allowed) candidates_.push_back(entry.endpoint());
  }
  if (candidates_.empty()) {
    lose({Errc::kPermissionDenied,
          address_ + " is a remote host, and no credentials are configured: run 'logctl login', or "
                     "add --insecure if you trust the network"});
    return;
  }
  dial_next();
}

// A machine without power does not refuse the connection. If the addresses were tried one after the
// other, every attempt would time out before it reached the second one.
void ClientSocket::dial_next() {
  constexpr std::chrono::milliseconds kNextAddressAfter{250};
  const std::size_t index = attempts_.size();
  if (index == candidates_.size()) return;
  attempts_.emplace_back(socket_.get_executor());
  attempts_.back().async_connect(
      candidates_.at(index),
      [self = shared_from_this(), index](error_code error) { self->on_dialed(index, error); });
  dial_timer_.expires_after(kNextAddressAfter);
  dial_timer_.async_wait([self = shared_from_this()](error_code cancelled) {
    if (!cancelled) self->dial_next();
  });
}

void ClientSocket::on_dialed(std::size_t index, const error_code& error) {
  if (attempts_.empty()) return;
  if (!error) {
    socket_ = std::move(attempts_.at(index));
    end_dialing();
    return on_connected();
  }
  if (++failed_attempts_ == candidates_.size()) return lose(Errc::kUnavailable, error.message());
  dial_next();
}

void ClientSocket::end_dialing() {
  candidates_.clear();
  attempts_.clear();
  dial_timer_.cancel();
}

void ClientSocket::on_connected() {
  error_code ignored;
  socket_.set_option(asio::ip::tcp::no_delay(true), ignored);
  if (protection_.tls) {
    tls_ = protection_.tls->dial(kEncryptedMax);
    handshake();
  } else {
    read();
    events_.on_connected(name_);
  }
}

void ClientSocket::handshake() {
  handshake_done_ = tls_->handshake();
  write_encrypted();
  if (const std::optional<Error>& error = tls_->error()) {
    lose(error->code(), error->message());
    return;
  }
  read();
  if (handshake_done_) events_.on_connected(name_);
}

void ClientSocket::read() {
  const std::span<std::byte> space = tls_ ? tls_->prepare() : reader_.prepare();
  socket_.async_read_some(asio::buffer(space.data(), space.size()),
                          [self = shared_from_this()](error_code error, std::size_t bytes) {
                            if (error == asio::error::eof) {
                              self->lose(Errc::kUnavailable, "the node closed the connection");
                            } else if (error) {
                              self->lose(Errc::kUnavailable, error.message());
                            } else if (!self->closed_) {
                              self->on_read(bytes);
                            }
                          });
}

void ClientSocket::on_read(std::size_t bytes) {
  std::vector<Message> messages;
  if (!tls_) {
    reader_.commit(bytes);
    if (!take_messages(messages)) return;
  } else {
    tls_->commit(bytes);
    if (!handshake_done_) {
      handshake();
      return;
    }
    while (const std::size_t plain = tls_->read(reader_.prepare())) {
      reader_.commit(plain);
      if (!take_messages(messages)) return;
    }
    if (const std::optional<Error>& error = tls_->error()) {
      lose(error->code(), error->message());
      return;
    }
  }
  // Start the next read first: the events may close this socket.
  read();
  if (messages.empty()) {
    events_.on_bytes(name_);
  } else {
    events_.on_messages(name_, std::move(messages));
  }
}

bool ClientSocket::take_messages(std::vector<Message>& messages) {
  while (true) {
    auto next = reader_.next();
    if (!next) {
      lose(next.error().code(), next.error().message());
      return false;
    }
    std::optional<ReceivedMessage> received = std::move(*next);
    if (!received) {
      return true;
    }
    Message& message = messages.emplace_back();
    const Bytes header = received->header;
    if (!parse_proto(message.response, header)) {
      lose(Errc::kProtocol, "the node sent a malformed message header");
      return false;
    }
    message.payload = std::move(received->payload);
  }
}

void ClientSocket::send(const wire::Request& request, Payload payload) {
  if (closed_) {
    return;
  }
  std::vector<std::byte> head = encode_message(request, std::span(&payload, 1));
  queued_.push_back({.head = std::move(head), .payload = std::move(payload)});
}

void ClientSocket::write() {
  if (tls_) {
    write_encrypted();
    return;
  }
  if (closed_ || !writing_.empty() || queued_.empty()) {
    return;
  }
  writing_.swap(queued_);
  std::vector<asio::const_buffer> buffers;
  buffers.reserve(2 * writing_.size());
  for (const Outgoing& outgoing : writing_) {
    buffers.emplace_back(outgoing.head.data(), outgoing.head.size());
    if (!outgoing.payload.empty()) {
      buffers.emplace_back(outgoing.payload.bytes().data(), outgoing.payload.size());
    }
  }
  asio::async_write(socket_, buffers, write_all_condition,
                    [self = shared_from_this()](error_code error, std::size_t) {
                      self->writing_.clear();
                      if (error) {
                        self->lose(Errc::kUnavailable, error.message());
                      } else {
                        self->write();
                      }
                    });
}

void ClientSocket::write_encrypted() {
  if (closed_ || !encrypted_.empty()) return;
  if (handshake_done_) encrypt();
  encrypted_ = tls_->take_output(std::move(encrypted_));
  if (encrypted_.empty()) return;
  asio::async_write(socket_, asio::buffer(encrypted_), write_all_condition,
                    [self = shared_from_this()](error_code error, std::size_t) {
                      self->encrypted_.clear();
                      if (error) {
                        self->lose(Errc::kUnavailable, error.message());
                      } else {
                        self->write_encrypted();
                      }
                    });
}

void ClientSocket::encrypt() {
  while (tls_->wants_output() && !(writing_.empty() && queued_.empty())) {
    if (writing_.empty()) {
      writing_.swap(queued_);
      encrypted_bytes_ = 0;
    }
    std::vector<Bytes> views;
    std::size_t skip = encrypted_bytes_;
    std::size_t left = 0;
    for (const Outgoing& outgoing : writing_) {
      for (const Bytes part : {Bytes(outgoing.head), outgoing.payload.bytes()}) {
        const std::size_t before = std::min(skip, part.size());
        skip -= before;
        left += part.size() - before;
        if (before < part.size()) views.push_back(part.subspan(before));
      }
    }
    const std::size_t taken = tls_->write(views);
    encrypted_bytes_ += taken;
    if (taken == left) writing_.clear();
  }
}

void ClientSocket::lose(Errc code, const std::string& what) {
  lose(Error(code, address_ + ": " + what));
}

void ClientSocket::lose(Error why) {
  if (closed_) {
    return;
  }
  close();
  events_.on_lost(name_, std::move(why));
}

void ClientSocket::close() {
  if (tls_ && !closed_ && encrypted_.empty()) {
    // Send close_notify on a best-effort basis, and only if it cannot interleave with a write in
    // progress.
    tls_->close();
    error_code ignored;
    if (socket_.non_blocking(true, ignored); !tls_->output().empty()) {
      socket_.write_some(asio::buffer(tls_->output().data(), tls_->output().size()), ignored);
    }
  }
  closed_ = true;
  queued_.clear();
  end_dialing();
  error_code ignored;
  socket_.close(ignored);
}

}  // namespace lignum::net
