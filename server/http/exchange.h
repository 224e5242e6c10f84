#pragma once

#include <fmt/format.h>

#include <atomic>
#include <cstddef>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/tls/login.h"
#include "raft/base/error.h"
#include "server/access/caller.h"
#include "server/http/request.h"

namespace lignum::server::http {

struct Reply {
  unsigned status = 200;
  std::string type = "application/json";
  std::string body;
  std::vector<std::pair<std::string, std::string>> headers = {};
};

// The reply for an error: a JSON object with its message, and the status that docs/http.md names.
[[nodiscard]] Reply reply_to(const Error& error);
[[nodiscard]] unsigned status_of(const Error& error);

// One request, and the way back to its client.
//
// Used by one thread, which may block. Nobody else uses the socket meanwhile. A client that does
// not read for kSilenceMax, or a server that stops, ends every wait.
class Exchange {
 public:
  // Bounds one wait for the socket; a stopping server is noticed after this.
  static constexpr int kLookEveryMs = 100;
  static constexpr int kSilenceMaxMs = 60'000;

  struct Terms {
    // HTTP/1.1: a reply may come in chunks.
    bool chunks = true;
    bool keep_alive = true;
    // True if the server listens on this machine only.
    bool loopback = true;
    Caller caller = {};
  };
  // `socket` is connected and does not block. `stopping` outlives the exchange.
  Exchange(int socket, Request request, const Terms& terms, const std::atomic<bool>& stopping)
      : socket_(socket), request_(std::move(request)), terms_(terms), stopping_(stopping) {}

  [[nodiscard]] Request& request() { return request_; }
  [[nodiscard]] const Terms& terms() const { return terms_; }
  [[nodiscard]] const Caller& caller() const { return terms_.caller; }
  // Whoever has sent the request has shown this login.
  void set_login(std::shared_ptr<const net::Login> login) {
    terms_.caller.login = std::move(login);
  }

  // How long a client may read nothing while a reply is sent; 0: nothing waits for it.
  void set_patience(int milliseconds) { patience_ms_ = milliseconds; }

  void reply(const Reply& reply);
  // Begins a reply whose length is not known. It ends with end().
  void begin(std::string_view type);
  // Sends a part of it. False if the client is gone.
  bool write(std::string_view data);
  void end();
  // Ends the connection instead, so that the client sees that the reply is not complete.
  void abort() { broken_ = true; }

  // The connection is used for another protocol from now on, and serves no further request. Returns
  // its descriptor, which stays valid as long as the exchange.
  [[nodiscard]] int hand_over();

  [[nodiscard]] bool is_stopping() const { return stopping_.load(); }
  // False if nobody waits for the reply any more.
  [[nodiscard]] bool is_open();
  [[nodiscard]] bool has_begun() const { return begun_; }
  // The connection can serve another request.
  [[nodiscard]] bool is_reusable() const { return !broken_ && ended_ && terms_.keep_alive; }

 private:
  bool send(std::string_view bytes, bool more);

  const int socket_;
  Request request_;
  Terms terms_;
  const std::atomic<bool>& stopping_;
  int patience_ms_ = kSilenceMaxMs;
  bool begun_ = false;
  bool ended_ = false;
  bool broken_ = false;
};

// Exists while a reader follows streams. Each takes a thread, and other requests need some, too.
class Follower {
 public:
  static constexpr int kMax = 128;

  Follower() : number_(++count()) {}
  ~Follower() { --count(); }
  Follower(const Follower&) = delete;
  Follower& operator=(const Follower&) = delete;

  // kOverloaded if there are too many.
  [[nodiscard]] Result<void> check() const {
    if (number_ <= kMax) return {};
    return fail(
        Errc::kOverloaded,
        fmt::format("{} readers follow streams of this node already; use another node", kMax));
  }

 private:
  static std::atomic<int>& count() {
    static std::atomic<int> followers = 0;
    return followers;
  }
  const int number_;
};

}  // namespace lignum::server::http
