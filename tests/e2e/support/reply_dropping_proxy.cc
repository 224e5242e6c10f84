#include "tests/e2e/support/reply_dropping_proxy.h"

#include <netinet/in.h>
#include <sys/eventfd.h>
#include <sys/poll.h>
#include <sys/socket.h>

#include <array>
#include <cstddef>
#include <optional>
#include <utility>
#include <vector>

#include "jepsen/live/process.h"
#include "net/proto/client.pb.h"
#include "net/wire/message_framing.h"
#include "raft/base/check.h"
#include "tests/e2e/support/raw_peer.h"

namespace lignum::cluster {

namespace {

// A client that knew the leaders would bypass the proxy.
void hide_leaders(wire::RoutingReply& routing) {
  routing.clear_meta_leader();
  for (wire::GroupRoute& group : *routing.mutable_groups()) group.clear_leader();
}

}  // namespace

ReplyDroppingProxy::ReplyDroppingProxy(Options options)
    : options_(std::move(options)),
      listener_(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)),
      end_(::eventfd(0, EFD_CLOEXEC)) {
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  auto* const any = reinterpret_cast<sockaddr*>(&address);
  unsigned bytes = sizeof address;
  CHECK(::bind(listener_.get(), any, bytes) == 0 && ::listen(listener_.get(), 16) == 0);
  CHECK(::getsockname(listener_.get(), any, &bytes) == 0);
  port_ = ntohs(address.sin_port);
  thread_ = std::thread([this] { run(); });
}

ReplyDroppingProxy::~ReplyDroppingProxy() {
  CHECK(::eventfd_write(end_.get(), 1) == 0);
  thread_.join();
}

bool ReplyDroppingProxy::wait_for(const Handle& socket) const {
  std::array<pollfd, 2> ready = {pollfd{.fd = socket.get(), .events = POLLIN, .revents = 0},
                                 pollfd{.fd = end_.get(), .events = POLLIN, .revents = 0}};
  return ::poll(ready.data(), ready.size(), -1) > 0 && ready[1].revents == 0;
}

void ReplyDroppingProxy::run() {
  while (wait_for(listener_)) {
    const Handle client(::accept4(listener_.get(), nullptr, nullptr, SOCK_CLOEXEC));
    if (client.get() >= 0) serve(client);
  }
}

void ReplyDroppingProxy::serve(const Handle& client) {
  RawPeer node(options_.node);
  net::MessageReader reader{net::MessageLimits{}};
  bool silent = false;
  while (wait_for(client)) {
    const auto space = reader.prepare();
    const auto count = ::recv(client.get(), space.data(), space.size(), 0);
    if (count <= 0) return;
    reader.commit(static_cast<std::size_t>(count));
    for (auto message = reader.next(); message && *message; message = reader.next()) {
      if (silent) continue;
      const auto answered = answer(client, node, **message);
      if (!answered) return;
      silent = !*answered;
    }
  }
}

std::optional<bool> ReplyDroppingProxy::answer(const Handle& client, RawPeer& node,
                                               const net::ReceivedMessage& message) {
  wire::Request request;
  CHECK(request.ParseFromArray(message.header.data(), static_cast<int>(message.header.size())));
  std::optional<wire::Response> response;
  if (node.send(request, message.payload.bytes())) response = node.receive();
  if (!response) return std::nullopt;
  if (options_.strikes(request) && struck_.load() < options_.count) {
    ++struck_;
    if (options_.manner == DropMode::kClosedConnection) return std::nullopt;
    return false;
  }
  if (response->has_routing()) hide_leaders(*response->mutable_routing());
  std::vector<std::byte> bytes = net::encode_message(*response, {&node.payload(), 1});
  bytes.insert(bytes.end(), node.payload().bytes().begin(), node.payload().bytes().end());
  if (::send(client.get(), bytes.data(), bytes.size(), MSG_NOSIGNAL) < 0) return std::nullopt;
  return true;
}

}  // namespace lignum::cluster
