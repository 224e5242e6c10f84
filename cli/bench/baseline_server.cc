#include "cli/bench/baseline_server.h"

#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/eventfd.h>
#include <sys/poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <system_error>
#include <thread>
#include <utility>
#include <vector>

#include "cli/bench/baseline_disk.h"
#include "net/proto/client.pb.h"
#include "net/proto/parse_proto.h"
#include "net/wire/message_framing.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "storage/format/record_batch.h"
#include "storage/io/file.h"
#include "storage/io/thread_name.h"

namespace lignum::cli {

namespace {

sockaddr_in loopback(std::uint16_t port) {
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_port = htons(port);
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  return address;
}

}  // namespace

Descriptor::~Descriptor() {
  if (fd_ >= 0) ::close(fd_);
}

Descriptor::Descriptor(Descriptor&& other) noexcept : fd_(std::exchange(other.fd_, -1)) {}

Descriptor& Descriptor::operator=(Descriptor&& other) noexcept {
  std::swap(fd_, other.fd_);
  return *this;
}

Error socket_error(const char* what) {
  return {Errc::kIo, std::string(what) + ": " + std::generic_category().message(errno)};
}

BaselineSocket::BaselineSocket(Descriptor descriptor) : descriptor_(std::move(descriptor)) {
  const int on = 1;
  ::setsockopt(fd(), IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  ::fcntl(fd(), F_SETFL, ::fcntl(fd(), F_GETFL) | O_NONBLOCK);
}

Result<BaselineSocket> BaselineSocket::connect(std::uint16_t port) {
  Descriptor descriptor(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
  if (descriptor.get() < 0) return std::unexpected(socket_error("socket"));
  const sockaddr_in address = loopback(port);
  if (::connect(descriptor.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) !=
      0) {
    return std::unexpected(socket_error("connect on loopback"));
  }
  return BaselineSocket(std::move(descriptor));
}

void BaselineSocket::send(const google::protobuf::MessageLite& header, Payload payload) {
  std::vector<std::byte> head =
      net::encode_message(header, std::span(&payload, payload.empty() ? 0 : 1));
  queued_.emplace_back(std::move(head));
  if (!payload.empty()) queued_.push_back(std::move(payload));
}

Result<void> BaselineSocket::flush() {
  while (!queued_.empty()) {
    TRY_ASSIGN(taken, send_some());
    if (!taken) return {};
  }
  return {};
}

Result<bool> BaselineSocket::send_some() {
  constexpr std::size_t kSlicesMax = 64;
  std::array<iovec, kSlicesMax> slices{};
  const std::size_t count = std::min(queued_.size(), kSlicesMax);
  for (std::size_t i = 0; i < count; ++i) {
    const Bytes bytes = queued_[i].bytes().subspan(i == 0 ? written_ : 0);
    slices[i] = {.iov_base = const_cast<std::byte*>(bytes.data()), .iov_len = bytes.size()};
  }
  msghdr message{};
  message.msg_iov = slices.data();
  message.msg_iovlen = count;
  const auto sent = ::sendmsg(fd(), &message, MSG_NOSIGNAL);
  if (sent < 0) {
    if (errno == EINTR) return true;
    if (errno == EAGAIN || errno == EWOULDBLOCK) return false;
    return std::unexpected(socket_error("send"));
  }
  std::size_t left = static_cast<std::size_t>(sent);
  while (left > 0) {
    const std::size_t first = queued_.front().size() - written_;
    if (left < first) {
      written_ += left;
      break;
    }
    left -= first;
    written_ = 0;
    queued_.pop_front();
  }
  return true;
}

Result<bool> BaselineSocket::receive() {
  const std::span<std::byte> space = reader_.prepare();
  const auto got = ::recv(fd(), space.data(), space.size(), 0);
  if (got == 0) return false;
  if (got < 0) {
    if (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR) return true;
    return std::unexpected(socket_error("receive"));
  }
  reader_.commit(static_cast<std::size_t>(got));
  return true;
}

Result<BaselineListener> listen_on_loopback() {
  constexpr int kBacklog = 16;
  Descriptor descriptor(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
  if (descriptor.get() < 0) return std::unexpected(socket_error("socket"));
  sockaddr_in address = loopback(0);
  auto* const plain = reinterpret_cast<sockaddr*>(&address);
  socklen_t length = sizeof address;
  if (::bind(descriptor.get(), plain, length) != 0 || ::listen(descriptor.get(), kBacklog) != 0 ||
      ::getsockname(descriptor.get(), plain, &length) != 0) {
    return std::unexpected(socket_error("listen on loopback"));
  }
  return BaselineListener{.descriptor = std::move(descriptor), .port = ntohs(address.sin_port)};
}

namespace {

constexpr std::size_t kConnectionsMax = 64;

void ring(int wake) {
  const std::uint64_t one = 1;
  // A full counter means that a wakeup is already pending.
  [[maybe_unused]] const auto written = ::write(wake, &one, sizeof one);
}

Result<wire::Response> parse_response(const net::ReceivedMessage& message) {
  wire::Response response;
  if (!parse_proto(response, message.header)) {
    return fail(Errc::kProtocol, "a baseline follower sent an invalid header");
  }
  return response;
}

}  // namespace

Result<std::unique_ptr<BaselineServer>> BaselineServer::start(storage::Directory& directory,
                                                              const Options& options) {
  TRY_ASSIGN(listener, listen_on_loopback());
  std::vector<BaselineSocket> followers;
  for (const std::uint16_t port : options.followers) {
    TRY_ASSIGN(socket, BaselineSocket::connect(port));
    followers.push_back(std::move(socket));
  }
  std::unique_ptr<BaselineServer> server(
      new BaselineServer(std::move(listener), std::move(followers)));
  if (server->wake_.get() < 0) return std::unexpected(socket_error("eventfd"));
  server->files_ = options.files;
  TRY_ASSIGN(disk,
             BaselineDisk::open(directory, {.files = options.files,
                                            .mode = options.mode,
                                            .wake = [wake = server->wake_.get()] { ring(wake); }}));
  server->disk_ = std::move(disk);
  server->thread_ = std::thread([raw = server.get()] {
    set_thread_name("baseline-server");
    raw->run();
  });
  return server;
}

BaselineServer::BaselineServer(BaselineListener listener, std::vector<BaselineSocket> followers)
    : listener_(std::move(listener)),
      wake_(::eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC)),
      followers_(std::move(followers)) {}

BaselineServer::~BaselineServer() {
  stopping_ = true;
  ring(wake_.get());
  if (thread_.joinable()) thread_.join();
  // The disk's workers write to wake_, so stop them first.
  disk_.reset();
}

double BaselineServer::cpu_seconds() const {
  return thread_cpu_seconds(thread_) + disk_->cpu_seconds();
}

std::optional<Error> BaselineServer::failure() const {
  const MutexLock lock(mutex_);
  return failure_;
}

void BaselineServer::run() {
  const Result<void> served = serve_until_stopped();
  if (served) return;
  const MutexLock lock(mutex_);
  failure_ = served.error();
  // Closing the connections tells waiting clients that no reply will come.
  connections_.clear();
}

Result<void> BaselineServer::serve_until_stopped() {
  while (!stopping_) TRY(turn());
  return {};
}

Result<void> BaselineServer::turn() {
  std::vector<pollfd> polled = {{.fd = wake_.get(), .events = POLLIN, .revents = 0},
                                {.fd = listener_.descriptor.get(), .events = POLLIN, .revents = 0}};
  const auto watch = [&polled](int fd, bool writing) {
    polled.push_back({.fd = fd,
                      .events = static_cast<std::int16_t>(POLLIN | (writing ? POLLOUT : 0)),
                      .revents = 0});
  };
  for (const BaselineSocket& follower : followers_) watch(follower.fd(), follower.wants_write());
  const std::size_t connections = connections_.size();
  for (const auto& connection : connections_) {
    // poll() ignores negative descriptors.
    watch(connection ? connection->fd() : -1, connection && connection->wants_write());
  }
  if (::poll(polled.data(), polled.size(), -1) < 0) {
    if (errno == EINTR) return {};
    return std::unexpected(socket_error("poll"));
  }
  if (polled[0].revents != 0) {
    std::uint64_t rung = 0;
    [[maybe_unused]] const auto got = ::read(wake_.get(), &rung, sizeof rung);
  }
  TRY_ASSIGN(completed, disk_->take_completed());
  for (const std::uint64_t ticket : completed) confirm(ticket);
  if (polled[1].revents != 0) TRY(accept_one());
  std::size_t at = 2;
  for (BaselineSocket& follower : followers_) {
    if ((polled[at++].revents & ~POLLOUT) != 0) TRY(hear(follower));
  }
  for (std::size_t connection = 0; connection < connections; ++connection) {
    if ((polled[at++].revents & ~POLLOUT) != 0) TRY(serve(connection));
  }
  return flush_all();
}

Result<void> BaselineServer::accept_one() {
  Descriptor descriptor(::accept4(listener_.descriptor.get(), nullptr, nullptr, SOCK_CLOEXEC));
  if (descriptor.get() < 0 || connections_.size() >= kConnectionsMax) return {};
  connections_.push_back(std::make_unique<BaselineSocket>(std::move(descriptor)));
  return {};
}

Result<void> BaselineServer::serve(std::size_t connection) {
  BaselineSocket& socket = *connections_[connection];
  const auto open = socket.receive();
  if (!open || !*open) {
    connections_[connection].reset();
    return {};
  }
  while (true) {
    TRY_ASSIGN(message, socket.next());
    if (!message) return {};
    TRY(admit(connection, *message));
  }
}

Result<void> BaselineServer::admit(std::size_t connection, const net::ReceivedMessage& message) {
  wire::Request request;
  if (!parse_proto(request, message.header) || !request.has_append() ||
      request.append().stream() >= files_) {
    return fail(Errc::kProtocol, "the baseline server accepts only appends to its files");
  }
  const Bytes batch = message.payload.bytes();
  TRY_ASSIGN(header, parse_batch_header(batch));
  TRY(check_batch_crc(batch, header));
  const std::uint64_t ticket = next_ticket_++;
  pending_[ticket] = {.connection = connection, .request = request.id(), .copies = 0};
  request.set_id(ticket);
  for (BaselineSocket& follower : followers_) follower.send(request, message.payload);
  disk_->write(request.append().stream(), message.payload, ticket);
  return {};
}

Result<void> BaselineServer::hear(BaselineSocket& follower) {
  TRY_ASSIGN(open, follower.receive());
  if (!open) return fail(Errc::kUnavailable, "a baseline follower has stopped");
  while (true) {
    TRY_ASSIGN(message, follower.next());
    if (!message) return {};
    TRY_ASSIGN(response, parse_response(*message));
    confirm(response.id());
  }
}

void BaselineServer::confirm(std::uint64_t ticket) {
  const auto found = pending_.find(ticket);
  if (found == pending_.end()) return;
  Pending& pending = found->second;
  const std::size_t copies = followers_.size() + 1;
  if (++pending.copies == copies / 2 + 1 && connections_[pending.connection]) {
    wire::Response response;
    response.set_id(pending.request);
    response.mutable_append()->set_base_offset(next_offset_++);
    connections_[pending.connection]->send(response, {});
  }
  if (pending.copies == copies) pending_.erase(found);
}

Result<void> BaselineServer::flush_all() {
  for (BaselineSocket& follower : followers_) TRY(follower.flush());
  for (auto& connection : connections_) {
    if (connection && !connection->flush()) connection.reset();
  }
  return {};
}

}  // namespace lignum::cli
