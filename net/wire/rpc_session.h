#pragma once

// The server's end of a connection that uses Lignum's own (native) client protocol: RpcSession
// passes requests to a handler and collects the replies, which may come from any thread.
//
// A connection runs on one reactor. Its first message is the hello, which carries the client's name
// and credentials. Each request holds a grant, a reservation in the node's memory pool
// (resource_budget.h).

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/wire/client_credentials.h"
#include "net/wire/resource_budget.h"
#include "net/wire/server_session.h"
#include "net/wire/session.h"
#include "net/wire/session_resources.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"

namespace lignum::net {

// A queue of items that other threads post to one connection, until its reactor collects them.
//
// Shared by the connection and its outstanding requests, so the request limit bounds its size.
// Consecutive items wake the reactor only once. After close() items are dropped, so a request may
// outlive the connection and the reactors.
template <class Item>
class Inbox {
 public:
  // `wake` must make the reactor call collect() soon. It is called from any thread, with the
  // inbox's lock held.
  explicit Inbox(MoveOnlyFunction<void()> wake) : wake_(std::move(wake)) {}

  // May be called from any thread.
  void put(Item item) EXCLUDES(mutex_) {
    const MutexLock lock(mutex_);
    if (!wake_) return;
    items_.push_back(std::move(item));
    if (!std::exchange(awake_, true)) wake_();
  }

  // The remaining methods are called on the reactor only. Between hold() and collect(), put() does
  // not wake the reactor, because the reactor will call collect() anyway.
  void hold() EXCLUDES(mutex_) {
    const MutexLock lock(mutex_);
    awake_ = true;
  }
  // Removes and returns all queued items, oldest first.
  [[nodiscard]] std::vector<Item> collect() EXCLUDES(mutex_) {
    const MutexLock lock(mutex_);
    awake_ = false;
    return std::exchange(items_, {});
  }
  // Drops the queued items and all later ones. `wake` is not called after this returns.
  void close() EXCLUDES(mutex_) {
    // Destroyed after the lock is released: payloads may be large, and `wake` may own objects that
    // wait for the lock.
    std::vector<Item> dropped;
    MoveOnlyFunction<void()> wake;
    const MutexLock lock(mutex_);
    dropped.swap(items_);
    wake = std::exchange(wake_, nullptr);
  }

 private:
  Mutex mutex_;
  std::vector<Item> items_ GUARDED_BY(mutex_);
  bool awake_ GUARDED_BY(mutex_) = false;
  // Empty once closed.
  MoveOnlyFunction<void()> wake_ GUARDED_BY(mutex_);
};

// The reply to the request `id`, on its way to the connection.
struct PostedReply {
  std::uint64_t id = 0;
  wire::Response response;
  std::vector<Payload> payload;
  // The request's grant.
  std::shared_ptr<Grant> memory{};
  // True if this item is not a reply, and only tells the session that the memory it waits for is
  // available.
  bool wakes_only = false;
};
using ReplyBox = Inbox<PostedReply>;

// The callable that a Reply (below) holds: it posts the reply to the request `id` to `box`. If it
// is destroyed without a call, it posts the error kInternal.
class PendingReply {
 public:
  PendingReply(std::shared_ptr<ReplyBox> box, std::uint64_t id,
               std::shared_ptr<Grant> memory = nullptr)
      : box_(std::move(box)), id_(id), memory_(std::move(memory)) {}
  PendingReply(PendingReply&&) noexcept = default;
  PendingReply& operator=(PendingReply&&) = delete;
  PendingReply(const PendingReply&) = delete;
  PendingReply& operator=(const PendingReply&) = delete;
  ~PendingReply();

  // Must be called at most once.
  void operator()(wire::Response response, std::vector<Payload> payload);

 private:
  std::shared_ptr<ReplyBox> box_;
  std::uint64_t id_;
  // Held until the request has ended, even if its connection closes.
  std::shared_ptr<Grant> memory_;
};

// The origin of a request. Cheap to copy; may outlive the connection.
struct RequestContext {
  // The sequence number of the connection within its listener.
  std::uint64_t connection = 0;
  // The client's address, as host:port.
  std::string peer;
  // The client runs on this machine.
  bool local = false;
  bool encrypted = false;
  // The client has proved that it has the cluster token (the shared secret that grants full
  // access).
  bool has_token = false;
  // The client's name from its hello.
  std::string client;
  // The credentials from the hello; null if there were none.
  std::shared_ptr<const Login> login;
  // The client acts on behalf of other users; each request names one.
  bool acts_for_others = false;
  // The number of the reactor that runs the connection.
  std::size_t reactor = 0;
  // Becomes true when the connection closes: work for it may be dropped.
  std::shared_ptr<const std::atomic<bool>> closed;
  // The request's grant, which the handler may grow for the reply until it sends the reply. Null
  // for a hello.
  std::shared_ptr<Grant> memory{};
  // Null unless the request is a search (a read that queries or counts records), a long poll or a
  // back-test. Becomes true when the client cancels it or disconnects.
  std::shared_ptr<const std::atomic<bool>> cancelled{};
  // Null unless the request is a hello with a JWT.
  std::shared_ptr<PresentedJwt> jwt{};
};

// Sends the reply to one request. Called at most once, from any thread. If it is destroyed without
// a call, the client receives kInternal, so no client waits forever.
using Reply = MoveOnlyFunction<void(wire::Response, std::vector<Payload>)>;

// The application side of an RpcSession. Shared by all connections, so it must be thread-safe.
class RequestHandler {
 public:
  virtual ~RequestHandler() = default;
  // True if the key of `login` is no longer valid, in which case its connections are closed. Called
  // on a connection's reactor every few seconds. Must not block.
  [[nodiscard]] virtual bool is_revoked(const Login& /*login*/) const { return false; }
  // Decides whether to accept the client of a new connection. To refuse the client, pass `reply` a
  // response with a failure, which ends the connection; any other response accepts the client and
  // is not sent. Called once on the connection's reactor, before any request. Must not block or
  // throw.
  virtual void greet(const RequestContext& /*context*/, Reply reply) {
    reply(wire::Response(), {});
  }
  // Returns the client's identity. Called on the connection's reactor after the hello and then
  // periodically.
  [[nodiscard]] virtual Identity identify(const RequestContext& context) const {
    return {.kind = context.has_token ? Identity::Kind::kToken : Identity::Kind::kAnonymous};
  }
  // Handles one request. Called on the connection's reactor. Must not block or throw.
  virtual void handle(const RequestContext& context, wire::Request request, Payload payload,
                      Reply reply) = 0;
};

// The server's session with a client: decodes requests, passes them to a RequestHandler, and sends
// the replies. Replies may come from any thread and in any order.
class RpcSession final : public Session {
 public:
  // State that all sessions of a server share. It must outlive them.
  struct Shared {
    Shared(const ServerSession::Options& session, RequestHandler& requests)
        : options(session), handler(requests) {}

    const ServerSession::Options options;
    RequestHandler& handler;
    // The number of requests received by all sessions.
    std::atomic<std::uint64_t> requests{0};
    // Number of open sessions whose clients presented neither credentials nor the cluster token,
    // except internal clients. Shared with those sessions, because some outlive this object.
    const std::shared_ptr<std::atomic<std::uint32_t>> without_login =
        std::make_shared<std::atomic<std::uint32_t>>(0);
  };

  // `wake` must make the reactor call advance() soon, and may be called from any thread. The
  // overridden methods are documented in session.h.
  RpcSession(Shared& shared, const ConnectionInfo& info, MoveOnlyFunction<void()> wake);
  ~RpcSession() override;

  [[nodiscard]] bool wants_read() const override { return session_.wants_read(); }
  [[nodiscard]] std::span<std::byte> prepare() override { return session_.prepare(); }
  void commit(std::size_t bytes) override { session_.commit(bytes); }
  [[nodiscard]] bool holds_buffer() const override { return session_.holds_buffer(); }
  void release_idle() override { session_.release_idle(); }
  [[nodiscard]] bool advance() override;
  [[nodiscard]] std::size_t output(std::span<Bytes> buffers) const override {
    return session_.output(buffers);
  }
  void sent(std::size_t bytes) override { session_.sent(bytes); }
  [[nodiscard]] bool on_tick(MonotonicTime now) override;
  void drain() override { session_.drain(); }
  void on_peer_closed() override { cancel_all(); }
  [[nodiscard]] bool finished() const override { return session_.finished(); }
  [[nodiscard]] bool is_trusted() const override {
    return context_.has_token || session_.identity().kind == Identity::Kind::kUser;
  }
  [[nodiscard]] std::size_t buffer_bytes() const override { return session_.buffer_bytes(); }
  [[nodiscard]] bool charge_buffers(std::size_t bytes) override {
    return !session_.handshaken() || session_.charge_buffers(bytes);
  }
  [[nodiscard]] std::string_view account() const override {
    return session_.identity().reactor_account();
  }
  [[nodiscard]] bool broken() const override { return session_.broken().has_value(); }
  void close() override;

 private:
  // Number of requests that are dispatched before replies are collected.
  static constexpr std::size_t kDispatchMax = 64;

  void greet(const wire::HelloRequest& hello, std::uint64_t id);
  void dispatch(ServerSession::Incoming incoming);
  void handle(ServerSession::Incoming incoming, std::shared_ptr<const std::atomic<bool>> cancelled);
  void reply(PostedReply reply);
  void cancel(const wire::Request& request);
  void cancel_all();

  Shared& shared_;
  RequestContext context_;
  RevocationTimer revocation_;
  // True if the connection was accepted above a connection limit, so the client must authenticate
  // to stay.
  const bool provisional_;
  // Returns true when advance() has used up its time slice on the reactor. May be null.
  const CopyableFunction<bool()> turn_is_over_;
  const ConnectionInfo::RunFor run_for_;
  // Shared::without_login if this session is counted there; otherwise null.
  std::shared_ptr<std::atomic<std::uint32_t>> without_login_;
  std::shared_ptr<ReplyBox> replies_;
  ServerSession session_;
  // Cancellation flags of the outstanding requests that have one, by request id.
  std::map<std::uint64_t, std::shared_ptr<std::atomic<bool>>> cancellable_;
};

}  // namespace lignum::net
