// A cluster node in Bun:
//
//   DQLITE_DATABASE=n2/app.db DQLITE_LISTEN=... DQLITE_JOIN=... DQLITE_TLS=cluster.key bun notes_bun.mjs [TEXT]

import { Database } from 'bun:sqlite'
import { load } from 'sqlite-quorum'

const text = process.argv[2]

load(new Database(':memory:')) // once per process
const database = new Database(process.env.DQLITE_DATABASE)
if (text) database.prepare('INSERT INTO note(text) VALUES(?)').run(text)
for (const note of database.prepare('SELECT id, text FROM note ORDER BY id').all()) {
  console.log(`${note.id}: ${note.text}`)
}
