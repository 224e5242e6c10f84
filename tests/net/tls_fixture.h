#pragma once

// Two ends of an encrypted connection in memory.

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

// The keys of a cluster whose token consists of this digit.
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
  // Bytes arrive in pieces of `cut`.
  EnginePair(std::shared_ptr<const ClusterKeys> node, const TlsClient& dialler,
             std::size_t cut = 100'000)
      : EnginePair(TlsServer(std::move(node)).accept(), dialler.dial(), cut) {}
  EnginePair(std::unique_ptr<TlsEngine> for_server, std::unique_ptr<TlsEngine> for_client,
             std::size_t cut = 100'000)
      : server(std::move(for_server)), client(std::move(for_client)), cut_(cut) {}

  // True if both ends complete it.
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

  // Passes on what `from` has to send.
  void move(TlsEngine& from, TlsEngine& to) {
    while (!from.output().empty() && to.wants_input()) {
      const std::span<std::byte> room = to.prepare();
      const std::size_t count = std::min({room.size(), from.output().size(), cut_});
      std::ranges::copy(from.output().first(count), room.begin());
      from.sent(count);
      to.commit(count);
      // A handshake sees every cut.
      static_cast<void>(to.handshake());
    }
  }

  // Returns what arrives.
  std::vector<std::byte> carry(TlsEngine& from, TlsEngine& to, Bytes bytes) {
    std::vector<std::byte> got;
    std::array<std::byte, 3000> room;
    while (true) {
      const std::array<Bytes, 2> pieces = {bytes.first(bytes.size() / 3),
                                           bytes.subspan(bytes.size() / 3)};
      bytes = bytes.subspan(from.write(pieces));
      if (from.output().empty()) return got;
      const std::size_t count = std::min(cut_, from.output().size());
      std::ranges::copy(from.output().first(count), to.prepare().begin());
      from.sent(count);
      to.commit(count);
      while (const std::size_t read = to.read(room)) {
        got.insert(got.end(), room.begin(), room.begin() + static_cast<std::ptrdiff_t>(read));
      }
    }
  }

  std::unique_ptr<TlsEngine> server;
  std::unique_ptr<TlsEngine> client;
  // What the client has sent after its first message.
  std::size_t sent_later = 0;

 private:
  const std::size_t cut_;
};

}  // namespace lignum::net
