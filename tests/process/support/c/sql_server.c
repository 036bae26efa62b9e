/* A SQL server that knows nothing of dqlite. No library can be loaded into it if it is linked statically.

     sql_server FILE SETUP PORT   opens FILE, runs the SQL of SETUP, and serves clients on 127.0.0.1
     sql_server FILE SQL          runs the SQL, prints the answer and exits, like an application's command-line tool

   All clients share one connection to FILE. Each of their lines gets one line as its answer: "ok" with the columns of the last row, or
   "error" with a message, separated by tabs. A line is SQL, or one of these commands:

     .repeat N SQL   runs the SQL N times
     .close          closes FILE; the next SQL opens it again
     .leave-open     makes SIGTERM end the server without closing FILE, so that the WAL remains

   The SQL function append_file(PATH, DATA) appends to an ordinary file. */
#define _GNU_SOURCE
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <signal.h>
#include <sqlite3.h>
#include <stdint.h>
#include <stdio.h>
#include <stdio_ext.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

static const char* file;
static const char* setup = "";
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;  // guards the next two
static sqlite3* database;
static int leaves_open;

static void append_file(sqlite3_context* context, int count, sqlite3_value** values) {
  const void* data = sqlite3_value_blob(values[1]);
  const size_t size = sqlite3_value_bytes(values[1]);
  FILE* stream = fopen((const char*)sqlite3_value_text(values[0]), "a");
  const int is_written = stream && fwrite(data, 1, size, stream) == size;
  if (!stream || fclose(stream) != 0 || !is_written)
    sqlite3_result_error(context, "cannot append to the file", -1);
}

static int keep_row(void* row, int count, char** values, char** names) {
  sqlite3_str_reset(row);
  for (int i = 0; i < count; i++) sqlite3_str_appendf(row, "\t%s", values[i] ? values[i] : "NULL");
  return 0;
}

static void close_file(void) {
  sqlite3_close(database);
  database = NULL;
}

/* Returns the answer, which the caller frees with sqlite3_free. An error rolls the transaction back. */
static char* run_sql(const char* sql, long times) {
  int code = SQLITE_OK;
  if (!database) {
    code = sqlite3_open(file, &database);
    sqlite3_busy_timeout(database, 60000);
    sqlite3_create_function(database, "append_file", 2, SQLITE_UTF8, NULL, append_file, NULL, NULL);
    if (code == SQLITE_OK) code = sqlite3_exec(database, setup, NULL, NULL, NULL);
  }
  const int is_open = code == SQLITE_OK;

  sqlite3_str* row = sqlite3_str_new(NULL);
  for (long i = 0; i < times && code == SQLITE_OK; i++)
    code = sqlite3_exec(database, sql, keep_row, row, NULL);
  char* columns = sqlite3_str_finish(row);
  char* answer = code == SQLITE_OK ? sqlite3_mprintf("ok%s", columns)
                                   : sqlite3_mprintf("error\t%s", sqlite3_errmsg(database));
  sqlite3_free(columns);
  for (char* newline = answer; (newline = strchr(newline, '\n'));) *newline = ' ';

  if (!is_open) close_file();
  if (is_open && code != SQLITE_OK) sqlite3_exec(database, "ROLLBACK", NULL, NULL, NULL);
  return answer;
}

static char* run_line(const char* line) {
  long times = 1;
  int sql_offset = 0;
  if (strcmp(line, ".close\n") == 0) {
    close_file();
  } else if (strcmp(line, ".leave-open\n") == 0) {
    leaves_open = 1;
  } else {
    sscanf(line, ".repeat %ld %n", &times, &sql_offset);
    return run_sql(line + sql_offset, times);
  }
  return sqlite3_mprintf("ok");
}

static void* serve_client(void* argument) {
  const int client = (intptr_t)argument;
  FILE* input = fdopen(client, "r");
  __fsetlocking(input, FSETLOCKING_BYCALLER);  // a recent glibc's exit() would wait for a blocked getline()
  char* line = NULL;
  size_t capacity = 0;
  while (getline(&line, &capacity, input) > 0) {
    pthread_mutex_lock(&mutex);
    char* answer = sqlite3_mprintf("%z\n", run_line(line));
    pthread_mutex_unlock(&mutex);
    send(client, answer, strlen(answer), MSG_NOSIGNAL);
    sqlite3_free(answer);
  }
  free(line);
  fclose(input);
  return NULL;
}

static void start_thread(void* (*function)(void*), intptr_t argument) {
  pthread_t thread;
  if (pthread_create(&thread, NULL, function, (void*)argument) != 0) abort();
  pthread_detach(thread);
}

static void* accept_clients(void* listener) {
  for (int client; (client = accept((intptr_t)listener, NULL, NULL)) >= 0;)
    start_thread(serve_client, client);
  perror("accept");
  exit(1);
}

static int serve(int port) {
  sigset_t stop;
  sigemptyset(&stop);
  sigaddset(&stop, SIGTERM);
  pthread_sigmask(SIG_BLOCK, &stop, NULL);

  const char* answer =
      run_sql("SELECT count(*) FROM sqlite_schema", 1);  // reading recovers the file after a crash
  if (answer[0] != 'o') {
    fprintf(stderr, "%s\n", answer);
    return 1;
  }

  const int listener = socket(AF_INET, SOCK_STREAM, 0);
  const int on = 1;
  const struct sockaddr_in address = {
      .sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
  setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  setsockopt(listener, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  if (bind(listener, (const struct sockaddr*)&address, sizeof address) != 0 ||
      listen(listener, SOMAXCONN) != 0) {
    perror("listen");
    return 1;
  }
  start_thread(accept_clients, listener);

  int number = 0;
  sigwait(&stop, &number);
  pthread_mutex_lock(&mutex);
  if (!leaves_open) close_file();
  return 0;
}

int main(int count, char** words) {
  if (count != 3 && count != 4) {
    fputs("usage: sql_server FILE SQL [PORT]\n", stderr);
    return 2;
  }
  file = words[1];
  if (count == 4) {
    setup = words[2];
    return serve(atoi(words[3]));
  }

  const char* answer = run_sql(words[2], 1);
  puts(answer);
  close_file();
  return answer[0] != 'o';
}
