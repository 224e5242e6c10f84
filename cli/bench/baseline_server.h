#pragma once

// The baseline server, a minimal stand-in for a node that `logctl bench` measures for comparison,
// and the socket classes that it shares with its client. BaselineBenchmark starts the servers.

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <thread>
#include <unordered_map>
#include <vector>

#include "cli/bench/baseline_disk.h"
#include "net/proto/client.pb.h"
#include "net/wire/message_framing.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "storage/io/file.h"

namespace lignum::cli {

// Owns a file descriptor.
class Descriptor {
 public:
  Descriptor() = default;
  explicit Descriptor(int fd) : fd_(fd) {}
  ~Descriptor();
  Descriptor(Descriptor&& other) noexcept;
  Descriptor& operator=(Descriptor&& other) noexcept;
  Descriptor(const Descriptor&) = delete;
  Descriptor& operator=(const Descriptor&) = delete;

  [[nodiscard]] int get() const { return fd_; }

 private:
  int fd_ = -1;
};

// Returns a kIo error with the text "what: text of errno".
[[nodiscard]] Error socket_error(const char* what);

// A non-blocking TCP connection on loopback that sends and receives messages
// (net/wire/message_framing.h). Queued messages are sent with one system call.
//
// Used by one thread, which polls fd().
class BaselineSocket {
 public:
  // Takes a connected TCP socket, and sets it to non-blocking and TCP_NODELAY.
  explicit BaselineSocket(Descriptor descriptor);
  // Connects to `port` on loopback.
  [[nodiscard]] static Result<BaselineSocket> connect(std::uint16_t port);

  [[nodiscard]] int fd() const { return descriptor_.get(); }
  // True if flush() could not send everything: poll until the socket is writable.
  [[nodiscard]] bool wants_write() const { return !queued_.empty(); }

  // Queues a message for the next flush().
  void send(const google::protobuf::MessageLite& header, Payload payload);
  // Writes as much as the kernel accepts.
  [[nodiscard]] Result<void> flush();
  // Reads received bytes, at most one buffer. Returns false if the peer has closed the connection.
  [[nodiscard]] Result<bool> receive();
  // Returns the next complete message, or nullopt if none has been received yet. Its header is
  // valid until the next receive().
  [[nodiscard]] Result<std::optional<net::ReceivedMessage>> next() { return reader_.next(); }

 private:
  // Makes one system call. Returns false if the kernel accepts no more.
  Result<bool> send_some();

  Descriptor descriptor_;
  net::MessageReader reader_{net::MessageLimits{}};
  std::deque<Payload> queued_;
  // Number of bytes of the first payload in the queue that were sent.
  std::size_t written_ = 0;
};

// A socket that listens on loopback, on any free port.
struct BaselineListener {
  Descriptor descriptor;
  std::uint16_t port = 0;
};
[[nodiscard]] Result<BaselineListener> listen_on_loopback();

// A minimal server that `logctl bench baseline` measures: it shows how fast a node could be with
// this disk and network. It checks the CRC of each batch, writes it to disk, and then replies. The
// additional time of a real node is the cost of ordering, crash recovery, Raft and deduplication.
//
//     request (net/wire) -> CRC of message and batch -> BaselineDisk (group commit, fdatasync)
//                                     \-> followers, the same bytes over loopback
//     reply when a majority of the copies is on disk (the server's own copy counts once flushed)
//
// A follower is another BaselineServer in this process with its own files. One thread serves all
// connections. Listens on loopback only.
class BaselineServer {
 public:
  struct Options {
    // The number of files to write. The stream ID in an append request selects the file.
    std::size_t files = 1;
    // How the files are written: with direct I/O or through the page cache (baseline_disk.h).
    BaselineMode mode = BaselineMode::kDirect;
    // The loopback ports of the followers. Empty for a server that does not replicate.
    std::vector<std::uint16_t> followers;
  };

  // Opens the files, connects to the followers, listens on any port and starts the thread.
  [[nodiscard]] static Result<std::unique_ptr<BaselineServer>> start(storage::Directory& directory,
                                                                     const Options& options);
  ~BaselineServer();
  BaselineServer(const BaselineServer&) = delete;
  BaselineServer& operator=(const BaselineServer&) = delete;

  [[nodiscard]] std::uint16_t port() const { return listener_.port; }
  // The CPU time that this server's threads have used so far.
  [[nodiscard]] double cpu_seconds() const;
  // The error that has stopped the server, or nullopt while it runs.
  [[nodiscard]] std::optional<Error> failure() const;

 private:
  // An append without a reply, or without the confirmation of all followers.
  struct Pending {
    std::size_t connection = 0;
    std::uint64_t request = 0;
    std::size_t copies = 0;
  };

  BaselineServer(BaselineListener listener, std::vector<BaselineSocket> followers);
  void run();
  Result<void> serve_until_stopped();
  // Polls the sockets once and handles the ready ones.
  Result<void> turn();
  Result<void> accept_one();
  Result<void> serve(std::size_t connection);
  Result<void> admit(std::size_t connection, const net::ReceivedMessage& message);
  // Reads the acknowledgements of a follower.
  Result<void> hear(BaselineSocket& follower);
  Result<void> flush_all();
  // Counts one more durable copy of the append whose key in pending_ is `ticket`, and replies once
  // a majority has it.
  void confirm(std::uint64_t ticket);

  BaselineListener listener_;
  Descriptor wake_;
  std::unique_ptr<BaselineDisk> disk_;
  std::size_t files_ = 0;
  std::vector<BaselineSocket> followers_;
  // Closed connections remain as entries, because pending appends refer to connections by index.
  std::vector<std::unique_ptr<BaselineSocket>> connections_;
  std::unordered_map<std::uint64_t, Pending> pending_;
  std::uint64_t next_ticket_ = 0;
  std::uint64_t next_offset_ = 0;
  std::atomic<bool> stopping_{false};
  mutable Mutex mutex_;
  std::optional<Error> failure_ GUARDED_BY(mutex_);
  // Declared last, because the thread uses all other members.
  mutable std::thread thread_;
};

}  // namespace lignum::cli
