/* Preloaded into nodes of Canonical's dqlite: switches Nagle's algorithm off, which that library leaves on. A small
 * message would wait for the acknowledgement of the one before. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

static int without_delay(int socket_) {
  int on = 1;
  if (socket_ >= 0) setsockopt(socket_, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on); /* fails unless it is a TCP socket */
  return socket_;
}

int socket(int domain, int type, int protocol) {
  static int (*next)(int, int, int);
  if (!next) next = (int (*)(int, int, int))dlsym(RTLD_NEXT, "socket");
  return without_delay(next(domain, type, protocol));
}

int accept4(int listener, struct sockaddr* address, socklen_t* size, int flags) {
  static int (*next)(int, struct sockaddr*, socklen_t*, int);
  if (!next) next = (int (*)(int, struct sockaddr*, socklen_t*, int))dlsym(RTLD_NEXT, "accept4");
  return without_delay(next(listener, address, size, flags));
}
