#pragma once

// Receives syslog over UDP (RFC 5426), where each datagram is one message.

#include <atomic>
#include <cstdint>
#include <span>
#include <string>
#include <thread>

#include "raft/base/error.h"
#include "server/settings/options.h"
#include "server/syslog/message_decoder.h"
#include "server/syslog/receiver_context.h"

namespace lignum::server::syslog {

// Has its own thread, because the kernel drops what is not read promptly. Owned by SyslogService.
class UdpReceiver {
 public:
  // `context` must outlive the receiver.
  explicit UdpReceiver(const ReceiverContext& context);
  // Reads the datagrams that have arrived, and ends the thread.
  ~UdpReceiver();
  UdpReceiver(const UdpReceiver&) = delete;
  UdpReceiver& operator=(const UdpReceiver&) = delete;

  // Binds the socket, starts the thread and returns the port. Fails with kUnavailable. Called once.
  [[nodiscard]] Result<std::uint16_t> start(const HostPort& address);

 private:
  void run();
  // Returns false if no datagram is waiting.
  [[nodiscard]] bool receive(std::span<char> buffer);
  void count_kernel_drops();

  const ReceiverContext& context_;
  int socket_ = -1;
  std::atomic<bool> stopping_ = false;
  std::thread thread_;
  // The members below belong to the thread.
  MessageDecoder decoder_;
  // The last sender that was admitted.
  std::string admitted_;
  // The socket's own counter, which wraps around.
  std::uint32_t kernel_drops_ = 0;
};

}  // namespace lignum::server::syslog
