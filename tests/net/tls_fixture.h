#pragma once

// Both ends of a TLS connection, in memory.

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <memory>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "net/tls/cluster_keys.h"
#include "net/tls/tls_engine.h"
#include "net/tls/tls_server.h"
#include "net/tls/tls_session.h"
#include "raft/base/payload.h"

namespace lignum::net {

// Returns the keys of a cluster whose token is `digit` repeated.
inline std::shared_ptr<const ClusterKeys> keys_of(char digit) {
  return *ClusterKeys::derive(std::string(64, digit));
}

inline std::vector<std::byte> pattern(std::size_t bytes) {
  std::vector<std::byte> made(bytes);
  for (std::size_t i = 0; i < bytes; ++i) made[i] = static_cast<std::byte>(i * 7 + i / 251);
  return made;
}

class EnginePair {
 public:
  // Bytes arrive in chunks of at most `cut`.
  EnginePair(std::shared_ptr<const ClusterKeys> node, const TlsClient& dialler,
             std::size_t cut = 100'000)
      : EnginePair(TlsServer(std::move(node)).accept(), dialler.dial(), cut) {}
  EnginePair(std::unique_ptr<TlsEngine> for_server, std::unique_ptr<TlsEngine> for_client,
             std::size_t cut = 100'000)
      : server(std::move(for_server)), client(std::move(for_client)), cut_(cut) {}

  // Returns true if both ends complete the handshake.
  bool handshake() {
    bool done = client->handshake();
    move(*client, *server);
    bool served = false;
    for (int round = 0; round < 10 && !(done && served); ++round) {
      served = server->handshake();
      move(*server, *client);
      done = client->handshake();
      sent_later += client->output().size();
      move(*client, *server);
    }
    return done && served;
  }

  // Transfers the pending output of `from` to `to`.
  void move(TlsEngine& from, TlsEngine& to) {
    while (!from.output().empty() && to.wants_input()) {
      const std::span<std::byte> space = to.prepare();
      const std::size_t count = std::min({space.size(), from.output().size(), cut_});
      std::ranges::copy(from.output().first(count), space.begin());
      from.sent(count);
      to.commit(count);
      // Advance the handshake after every chunk.
      static_cast<void>(to.handshake());
    }
  }

  // Sends `bytes` and returns what the receiver decrypts.
  std::vector<std::byte> carry(TlsEngine& from, TlsEngine& to, Bytes bytes) {
    std::vector<std::byte> got;
    std::array<std::byte, 3000> space;
    while (true) {
      const std::array<Bytes, 2> buffers = {bytes.first(bytes.size() / 3),
                                            bytes.subspan(bytes.size() / 3)};
      bytes = bytes.subspan(from.write(buffers));
      if (from.output().empty()) return got;
      const std::size_t count = std::min(cut_, from.output().size());
      std::ranges::copy(from.output().first(count), to.prepare().begin());
      from.sent(count);
      to.commit(count);
      while (const std::size_t read = to.read(space)) {
        got.insert(got.end(), space.begin(), space.begin() + static_cast<std::ptrdiff_t>(read));
      }
    }
  }

  std::unique_ptr<TlsEngine> server;
  std::unique_ptr<TlsEngine> client;
  // Number of bytes that the client has sent after its first message.
  std::size_t sent_later = 0;

 private:
  const std::size_t cut_;
};

}  // namespace lignum::net
