// OpenSSL in somebody else's process: its start, its objects, and its errors.
//
// The library is started without its exit handler, since the node's threads work on while the process exits,
// and without the machine's configuration file, which may load modules that bring a second OpenSSL. Nothing
// of it may be owned by a static object with a destructor. Any thread.
#pragma once

#include <memory>
#include <string>

#include "codec/base/fork.h"
#include "codec/base/status.h"

// OpenSSL's own names, so that no header includes its headers.
// NOLINTBEGIN(readability-identifier-naming)
struct bio_st;
struct evp_pkey_st;
struct ssl_ctx_st;
struct ssl_st;
struct stack_st_X509;
struct x509_st;
struct x509_store_ctx_st;
// NOLINTEND(readability-identifier-naming)

namespace dqlite::raft::tls {

// Must exist while OpenSSL is called. Starts the library, empties this thread's queue of errors, and makes
// fork() wait: a child would inherit OpenSSL's locks in whatever state they are. So nothing may block
// meanwhile.
class OpenSslScope {
 public:
  OpenSslScope();

 private:
  const base::NoFork no_fork_;
};

struct Free {
  void operator()(bio_st* bio) const;
  void operator()(evp_pkey_st* key) const;
  void operator()(ssl_ctx_st* context) const;
  void operator()(ssl_st* ssl) const;
  void operator()(x509_st* certificate) const;
  void operator()(x509_store_ctx_st* verification) const;
};

template <typename T>
using Owned = std::unique_ptr<T, Free>;
using Key = Owned<evp_pkey_st>;
using Certificate = Owned<x509_st>;

// Returns the reason of this thread's newest error, in OpenSSL's words.
std::string newest_error();
// The failure of a call that has no other cause to fail than a lack of memory or of random numbers.
Status openssl_failure(const std::string& what);
// Such as "OpenSSL 3.0.19 27 Jan 2026".
std::string library_version();

}  // namespace dqlite::raft::tls
