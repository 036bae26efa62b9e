#include "raft/net/resolver.h"

#include <atomic>
#include <cstdint>
#include <memory>
#include <new>
#include <string>
#include <system_error>
#include <thread>
#include <utility>

#include "codec/base/threads/thread.h"

namespace dqlite::raft::net {

namespace {

// The loop polls for the answer, because uv_async_send aborts if the program has closed its descriptor [G43].
constexpr uint64_t kAnswerPollMs = 5;

struct Question {
  uv_timer_t answered{};
  base::Address address;
  Resolved resolved;
  Result<base::SocketAddresses> found = Status(Code::kIo, "out of memory");
  // Hands `found` to the loop.
  std::atomic<bool> is_answered{false};
};

// Runs on the question's own thread.
void look_up(Question* question) {
  try {
    question->found = base::ask_resolver(question->address);
  } catch (const std::bad_alloc&) {
    // An exception would end the application's process. `found` already holds this failure.
  }

  // This is the last use of `question`, because the loop frees it.
  question->is_answered.store(true, std::memory_order_release);
}

void close(Question* question) {
  uv_close(reinterpret_cast<uv_handle_t*>(&question->answered),
           [](uv_handle_t* handle) { delete static_cast<Question*>(handle->data); });
}

void answer(uv_timer_t* handle) {
  auto* question = static_cast<Question*>(handle->data);
  if (!question->is_answered.load(std::memory_order_acquire)) return;

  if (!question->found) {
    const std::string cause = question->found.status().message();
    question->found = Status(Code::kIo, "cannot resolve '" + question->address.text() + "': " + cause);
  }
  question->resolved(question->found);
  close(question);
}

}  // namespace

Status resolve(uv_loop_t* loop, const base::Address& address, Resolved resolved) {
  auto owned = std::make_unique<Question>();
  owned->address = address;
  owned->resolved = std::move(resolved);
  uv_timer_init(loop, &owned->answered);
  uv_timer_start(&owned->answered, answer, 1, kAnswerPollMs);
  Question* question = owned.release();
  question->answered.data = question;
  try {
    base::start_thread("dqlite-resolve", [question] { look_up(question); }).detach();
  } catch (const std::system_error& error) {
    close(question);
    return {Code::kIo, "cannot resolve '" + address.text() + "': cannot start a thread: " + error.what()};
  }
  return Status::ok();
}

}  // namespace dqlite::raft::net
