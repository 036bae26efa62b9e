// Carries an admin command (extension/server/admin/admin_command.h) from a guest to its host, and the rows back.
//
//   request: u8 kCommandRequest | text name | u32 time-out in ms | row | codec::Fence
//   answer:  u32 1 if the next host is to be asked | u32 Code | text message | list of rows
//
// A row is a list of values (extension/client/sql_rows.h). Texts and lists are those of codec/fields.h.
#pragma once

#include "codec/base/threads/worker.h"
#include "codec/bytes.h"
#include "extension/server/admin/admin_command.h"
#include "vfs/sharing/guest_node.h"

namespace dqlite::extension {

constexpr uint8_t kCommandRequest = 2;

// Returns the bytes of a request.
Bytes request_for(const admin::EncodedRequest& request, const CommandCall& call);

// Has the host run a command, however long that takes, provided that the host answers at all. Called on
// application threads. kTimeout: there is no host, or it is stopped. kUnknown: the command may have had its
// effect.
Result<SqlRows> call_host(vfs::GuestNode& guest, const admin::EncodedRequest& request,
                          const CommandCall& call);

// Answers a request, of which `rest` lacks the first byte. Called on the thread of a link handler.
Result<Bytes> answer_call(LocalNode& node, ByteView rest, const Cancel& is_cancelled);

}  // namespace dqlite::extension
