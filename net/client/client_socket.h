#pragma once

// The client's socket layer: TCP, TLS and message framing.

#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/system/error_code.hpp>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "net/client/connection_string.h"
#include "net/proto/client.pb.h"
#include "net/tls/tls_engine.h"
#include "net/wire/message_framing.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"

namespace lignum::net {

// Identifies a socket: the ClientCore's connection that it serves, and its generation, which
// distinguishes the successive sockets of that connection.
struct SocketId {
  std::uint32_t connection = 0;
  std::uint64_t generation = 0;
};

// One client connection, with or without TLS. It resolves the address, connects, splits received
// bytes into messages, and coalesces queued messages into one write. It sets TCP_NODELAY because
// the producer already batches records.
//
// If a node does not belong to the expected cluster (its key is wrong), it receives nothing after
// the TLS handshake, and plaintext is never sent to another machine unless explicitly allowed. Both
// cases fail with kPermissionDenied.
//
// Created by AsioClient and kept alive by its own pending operations. Used only on the client's
// thread. It only reports events and contains no policy. No events are delivered after close().
class ClientSocket : public std::enable_shared_from_this<ClientSocket> {
 public:
  struct Message {
    wire::Response response;
    Payload payload;
  };
  // Receives the events. Must outlive every socket that is not closed.
  class Events {
   public:
    virtual ~Events() = default;
    virtual void on_connected(SocketId name) = 0;
    // Called at most once; it is the last event.
    virtual void on_lost(SocketId name, Error error) = 0;
    // A part of an incomplete message arrived.
    virtual void on_bytes(SocketId name) = 0;
    // All messages that arrived together.
    virtual void on_messages(SocketId name, std::vector<Message> messages) = 0;
  };

  ClientSocket(boost::asio::io_context& io, Events& events, SocketId name,
               const TransportSecurity& protection);

  // Connects to host:port or [v6]:port. Ends with on_connected or on_lost, which are never called
  // during open(). If the host has several IP addresses, the next one is dialed after 250 ms or
  // when one fails, as in RFC 8305, and the first connection is kept.
  void open(const std::string& address);
  // Queues a message. Never blocks. ConnectionCore limits the requests that can be in the queue.
  void send(const wire::Request& request, Payload payload);
  // Starts to write all queued messages at once.
  void flush() { write(); }
  void close();

 private:
  struct Outgoing {
    std::vector<std::byte> head;
    Payload payload;
  };

  void connect(const boost::asio::ip::tcp::resolver::results_type& found);
  void dial_next();
  void on_dialed(std::size_t index, const boost::system::error_code& error);
  void end_dialing();
  void on_connected();
  void handshake();
  void read();
  void on_read(std::size_t bytes);
  // Appends the reader's complete messages to `messages`. Returns false if an error closed the
  // connection.
  [[nodiscard]] bool take_messages(std::vector<Message>& messages);
  void write();
  // Encrypts what is queued, and writes it.
  void write_encrypted();
  void encrypt();
  void lose(Errc code, const std::string& what);
  void lose(Error why);

  Events& events_;
  const SocketId name_;
  const TransportSecurity protection_;
  std::string address_;
  boost::asio::ip::tcp::socket socket_;
  // The IP addresses of the host, and a socket for each one that has been dialed. Both are empty
  // once a connection is established or this object is closed.
  std::vector<boost::asio::ip::tcp::endpoint> candidates_;
  std::deque<boost::asio::ip::tcp::socket> attempts_;
  std::size_t failed_attempts_ = 0;
  boost::asio::steady_timer dial_timer_;
  bool closed_ = false;
  std::vector<Outgoing> queued_;
  // Being written. The buffers must not move.
  std::vector<Outgoing> writing_;
  // Null without encryption.
  std::unique_ptr<TlsEngine> tls_;
  bool handshake_done_ = false;
  // Bytes of writing_ that are encrypted.
  std::size_t encrypted_bytes_ = 0;
  // Encrypted, and being written.
  std::vector<std::byte> encrypted_;
  MessageReader reader_;
};

}  // namespace lignum::net
