#include "tests/bench/floor.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <thread>
#include <vector>

namespace dqlite::bench {
namespace {

constexpr int kRepetitions = 1000;

void must(bool good, const char* what) {
  if (good) return;
  std::perror(what);
  std::_Exit(1);
}

// Connects two sockets over TCP, with TCP_NODELAY.
void connect_pair(int& here, int& there) {
  int listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  socklen_t size = sizeof address;
  auto* generic = reinterpret_cast<sockaddr*>(&address);
  must(bind(listener, generic, size) == 0 && listen(listener, 1) == 0 &&
           getsockname(listener, generic, &size) == 0,
       "a port on the loopback");
  here = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  must(connect(here, generic, size) == 0, "connecting on the loopback");
  there = accept(listener, nullptr, nullptr);
  close(listener);
  int on = 1;
  for (int one : {here, there}) setsockopt(one, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
}

// Returns false at the end of the stream.
bool receive_all(int socket, std::vector<char>& buffer) {
  return recv(socket, buffer.data(), buffer.size(), MSG_WAITALL) == static_cast<ssize_t>(buffer.size());
}

void send_all(int socket, const std::vector<char>& buffer) {
  must(send(socket, buffer.data(), buffer.size(), MSG_NOSIGNAL) == static_cast<ssize_t>(buffer.size()),
       "sending");
}

}  // namespace

double measure_floor(const std::string& directory, int size_bytes) {
  std::vector<char> bytes(size_bytes, 'x');
  int file = ::open(directory.c_str(), O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);
  must(file >= 0, directory.c_str());
  std::vector<char> zeros(static_cast<size_t>(size_bytes) * kRepetitions);
  must(write(file, zeros.data(), zeros.size()) == static_cast<ssize_t>(zeros.size()) && fsync(file) == 0,
       "preparing a file");

  int here = -1;
  int there = -1;
  connect_pair(here, there);
  std::thread echo([there, size_bytes] {
    std::vector<char> buffer(size_bytes);
    while (receive_all(there, buffer)) send_all(there, buffer);
  });
  std::vector<double> times;
  for (int i = 0; i < kRepetitions; i++) {
    auto begin = std::chrono::steady_clock::now();
    must(pwrite(file, bytes.data(), bytes.size(), static_cast<off_t>(i) * size_bytes) == size_bytes &&
             fdatasync(file) == 0,
         "syncing a file");
    for (int trip = 0; trip < 2; trip++) {
      send_all(here, bytes);
      must(receive_all(here, bytes), "receiving");
    }
    times.push_back(
        std::chrono::duration<double, std::micro>(std::chrono::steady_clock::now() - begin).count());
  }
  shutdown(here, SHUT_RDWR);
  echo.join();
  close(here);
  close(there);
  close(file);
  std::sort(times.begin(), times.end());
  return times[times.size() / 2];
}

}  // namespace dqlite::bench
