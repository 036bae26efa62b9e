// A cluster node in Node.js 26, with the built-in module node:sqlite. database.mjs opens the database, and writes in a worker thread.
//
//   DQLITE_DATABASE=n2/app.db DQLITE_LISTEN=... DQLITE_JOIN=... DQLITE_TLS=cluster.key node notes_node.mjs [TEXT]

import { database, write } from './database.mjs'

const text = process.argv[2]

if (text) await write('INSERT INTO note(text) VALUES(?)', text)
for (const note of database.prepare('SELECT id, text FROM note ORDER BY id').all()) {
  console.log(`${note.id}: ${note.text}`)
}
