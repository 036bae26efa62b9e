/* Tells which variables contain a secret. dqlite-preload.so never gives those to a process that lacks them, so dqlite-run runs
   the node itself if there is one. For C and C++; allocates nothing. */
#ifndef DQLITE_LAUNCHER_SECRET_VARIABLES_H
#define DQLITE_LAUNCHER_SECRET_VARIABLES_H

#include <string.h>
#include <strings.h>

/* Lists further variables whose secrets the archive needs, separated by spaces, such as AWS_SECRET_ACCESS_KEY. */
static const char* const kSecretsVariable = "DQLITE_RUN_SECRETS";

/* Returns the value in `variable`, which is NAME=VALUE, if it begins with `prefix`. Otherwise returns an empty text. */
static inline const char* value_after(const char* variable, const char* prefix) {
  return strncmp(variable, prefix, strlen(prefix)) == 0 ? variable + strlen(prefix) : "";
}

/* Returns 1 if `variable`, which is NAME=VALUE, is a setting of dqlite with a secret. The parts of a cluster key are those of
   is_key_text() in codec/base/text/key_text.h. */
static inline int is_secret_setting(const char* variable) {
  const char* tls = value_after(variable, "DQLITE_TLS=");
  const char* archive_key = value_after(variable, "DQLITE_ARCHIVE_KEY=");
  return strstr(tls, "K2VwBCIEI") || strstr(tls, "-----BEGIN ") || strstr(tls, "LS0tLS1CRUdJTi") ||
         *value_after(tls, "dqlite1.") || (*archive_key && strcasecmp(archive_key, "none") != 0) ||
         *value_after(variable, "DQLITE_ARCHIVE_SECRET=") || *value_after(variable, "DQLITE_ARCHIVE_TOKEN=");
}

#endif
