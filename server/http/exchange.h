#pragma once

#include <atomic>
#include <cstddef>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/tls/tls_engine.h"
#include "net/wire/budget.h"
#include "net/wire/login.h"
#include "raft/base/error.h"
#include "server/access/caller.h"
#include "server/http/request.h"
#include "server/http/transport.h"

namespace lignum::server::http {

struct Reply {
  unsigned status = 200;
  std::string type = "application/json";
  std::string body;
  std::vector<std::pair<std::string, std::string>> headers = {};
  // In place of `body`, for text that lives as long as the program. It is never copied.
  std::string_view static_body{};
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
  static constexpr int kPollIntervalMs = 100;
  static constexpr int kIdleTimeoutMs = 60'000;

  struct Options {
    // HTTP/1.1: a reply may come in chunks.
    bool chunks = true;
    bool keep_alive = true;
    // True if the server listens on this machine only.
    bool loopback = true;
    // Null for plaintext. Outlives the exchange.
    net::TlsEngine* tls = nullptr;
    Caller caller = {};
  };
  // `socket` is connected and does not block. `stopping` outlives the exchange.
  Exchange(int socket, Request request, const Options& options, const std::atomic<bool>& stopping)
      : transport_(socket, options.tls),
        request_(std::move(request)),
        options_(options),
        stopping_(stopping) {}

  [[nodiscard]] Request& request() { return request_; }
  [[nodiscard]] const Options& options() const { return options_; }
  [[nodiscard]] const Caller& caller() const { return options_.caller; }
  // Whoever has sent the request has shown this login.
  void set_login(std::shared_ptr<const net::Login> login) {
    options_.caller.login = std::move(login);
  }

  // The account that pays for this request. Set by Gate::admit(); its name is empty if the caller
  // has to log in and has not.
  [[nodiscard]] const net::Account& account() const { return account_; }
  void set_account(net::Account account) { account_ = std::move(account); }
  // The request's grant of the memory pool. When a handler runs, it is ready and covers the body
  // as received. Handlers grow it for what they unpack and collect. It is released
  // after the reply was sent.
  [[nodiscard]] net::Grant& memory() { return memory_; }

  // Returns the status line and the headers.
  [[nodiscard]] std::string head_of(const Reply& reply) const;
  void reply(const Reply& reply);
  // Begins a reply whose length is not known. It ends with end().
  void begin(std::string_view type);
  // Sends a part of it. False if the client is gone.
  bool write(std::string_view data);
  void end();
  // Ends the connection instead, so that the client sees that the reply is not complete.
  void abort() { broken_ = true; }

  // The connection is used for another protocol from now on, and serves no further request. Returns
  // its transport, which stays valid as long as the exchange.
  [[nodiscard]] Transport& hand_over();

  [[nodiscard]] bool is_stopping() const { return stopping_.load(); }
  // False if nobody waits for the reply any more.
  [[nodiscard]] bool is_open();
  [[nodiscard]] bool has_started() const { return started_; }
  // The connection can serve another request.
  [[nodiscard]] bool is_reusable() const { return !broken_ && ended_ && options_.keep_alive; }

 private:
  bool send(std::string_view bytes, bool more);

  Transport transport_;
  net::Account account_;
  // Declared before the request, so that it is released after the body is freed.
  net::Grant memory_;
  Request request_;
  Options options_;
  const std::atomic<bool>& stopping_;
  bool started_ = false;
  bool ended_ = false;
  bool broken_ = false;
};

}  // namespace lignum::server::http
