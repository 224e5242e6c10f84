#include "jepsen/live/live_cluster.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/mman.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <future>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include "jepsen/live/devices.h"
#include "jepsen/live/fault_shim_control.h"
#include "jepsen/live/node.h"
#include "jepsen/live/process.h"
#include "jepsen/live/sandbox.h"
#include "raft/base/check.h"

namespace lignum::jepsen::live {

namespace {

using std::chrono::milliseconds;

constexpr std::uint16_t kPort = 7400;
constexpr milliseconds kStartPatience{60000};
constexpr milliseconds kStartPause{500};
constexpr milliseconds kStopPatience{20000};
// Of a log, at the end.
constexpr std::size_t kLogBytes = 2000;
// logd could not start for a reason that may pass, such as a cluster that does not answer.
constexpr int kTryAgain = 5;

FaultPage* map_page(const std::filesystem::path& path) {
  cluster::write_file(path, std::string(sizeof(FaultPage), '\0'));
  const cluster::Handle file(::open(path.c_str(), O_RDWR | O_CLOEXEC));
  void* const memory =
      ::mmap(nullptr, sizeof(FaultPage), PROT_READ | PROT_WRITE, MAP_SHARED, file.get(), 0);
  CHECK(memory != MAP_FAILED);
  return static_cast<FaultPage*>(memory);
}

}  // namespace

Site::Site(const Room& room, std::uint32_t nodes) : room_(room) {
  if (room.kind != Room::Kind::kPlain) network_ = std::make_unique<Network>(nodes);
  // Nodes on different addresses know each other by it.
  cluster::write_file(room.folder / "token", std::string(64, 'a') + "\n");
  places_.reserve(nodes);
  for (std::uint32_t number = 1; number <= nodes; ++number) places_.push_back(make_place(number));
}

Site::Place Site::make_place(std::uint32_t number) {
  Place place;
  const std::filesystem::path folder = room_.folder / fmt::format("node-{}", number);
  const std::filesystem::path page = room_.folder / fmt::format("faults-{}", number);
  place.page = map_page(page);
  if (room_.disks()) place.disk = std::make_unique<Disk>(room_.disk_folder, folder);
  cluster::Node::Options options{.data = folder / "data"};
  if (network_) {
    options.under = Network::inside(number);
    options.host = Network::address(number);
    options.port = kPort;
  }
  options.under.insert(
      options.under.end(),
      {"/usr/bin/env", fmt::format("{}={}", kFaultPageVariable, page.string()),
       "LD_PRELOAD=" + (cluster::program_folder() / "liblignum_faults.so").string()});
  place.node = std::make_unique<cluster::Node>(std::move(options));
  return place;
}

std::vector<std::string> Site::flags(std::optional<std::uint32_t> join) const {
  std::vector<std::string> flags = {"--token-file", room_.folder / "token"};
  if (network_) flags.emplace_back("--insecure");
  // Ignored by a node that has its data.
  if (join) flags.insert(flags.end(), {"--join", places_.at(*join - 1).node->endpoint()});
  return flags;
}

void Site::begin() {
  for (std::uint32_t number = 1; number <= size(); ++number) {
    places_.at(number - 1).must_run = true;
    node(number).set_flags(flags(number == 1 ? std::nullopt : std::optional(1U)));
    if (!node(number).start()) {
      give_up(fmt::format("node {} did not start:\n{}", number, node(number).errors()));
    }
  }
  if (size() >= 3 && !wait_until_redundant(kStartPatience)) {
    give_up("the nodes did not become a cluster");
  }
}

std::vector<std::string> Site::endpoints() const {
  std::vector<std::string> endpoints;
  endpoints.reserve(places_.size());
  for (const Place& place : places_) endpoints.push_back(place.node->endpoint());
  return endpoints;
}

void Site::note_trouble(std::uint32_t number, std::string_view what) {
  const std::string log = node(number).errors();
  troubles_.push_back(fmt::format("node {} {}:\n{}", number, what,
                                  log.substr(log.size() - std::min(log.size(), kLogBytes))));
}

void Site::check_runs(std::uint32_t number) {
  bool& must_run = places_.at(number - 1).must_run;
  if (must_run && node(number).process().wait(milliseconds(0))) {
    note_trouble(number, "ended by itself");
  }
  must_run = false;
}

void Site::kill(const Nodes& nodes) {
  for (const std::uint32_t each : nodes) check_runs(each);
  for (const std::uint32_t each : nodes) node(each).process().send_signal(SIGKILL);
  for (const std::uint32_t each : nodes) CHECK(node(each).process().wait());
}

void Site::terminate(std::uint32_t number) {
  check_runs(number);
  if (node(number).terminate(kStopPatience)) return;
  note_trouble(number, "did not stop after SIGTERM");
  kill({number});
}

bool Site::start_one(std::uint32_t number) {
  const auto deadline = std::chrono::steady_clock::now() + kStartPatience;
  std::uint32_t other = number;
  while (true) {
    other = other % size() + 1;
    if (other == number && size() > 1) continue;
    node(number).set_flags(flags(size() > 1 ? std::optional(other) : std::nullopt));
    if (node(number).start()) return true;
    const auto ending = node(number).process().wait(kStartPause);
    const bool again = ending && ending->exit_code == kTryAgain;
    if (!again || std::chrono::steady_clock::now() > deadline) return false;
  }
}

void Site::start() {
  std::map<std::uint32_t, std::future<bool>> started;
  for (std::uint32_t number = 1; number <= size(); ++number) {
    if (failed(number) || !node(number).process().wait(milliseconds(0))) continue;
    check_runs(number);
    started[number] = std::async(std::launch::async, &Site::start_one, this, number);
  }
  for (auto& [number, outcome] : started) {
    Place& place = places_.at(number - 1);
    place.must_run = outcome.get();
    place.failed = !place.must_run;
    if (place.failed) note_trouble(number, "did not start");
  }
}

bool Site::wait_until_redundant(milliseconds patience) {
  const auto deadline = std::chrono::steady_clock::now() + patience;
  while (std::chrono::steady_clock::now() < deadline) {
    const cluster::RunResult status = node(1).logctl({"cluster", "status", "-o", "json"});
    if (status.exit_code == 0 && !status.out.contains("\"can_lose\":0,")) return true;
  }
  return false;
}

}  // namespace lignum::jepsen::live
