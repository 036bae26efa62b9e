// A cluster node in Node.js 26. The client runs statements in worker threads, so the event loop continues while a write waits for a majority.
//
//   DQLITE_DATABASE=n2/app.db DQLITE_LISTEN=... DQLITE_JOIN=... DQLITE_TLS=cluster.key node notes_node.mjs [TEXT]

import { uri } from 'sqlite-quorum'
import { createClient, retry } from 'sqlite-quorum/async'

const text = process.argv[2]

const client = createClient({ url: uri(process.env.DQLITE_DATABASE) })
if (text) await retry(() => client.execute('INSERT INTO note(text) VALUES(?)', [text]))
const { rows } = await client.execute('SELECT id, text FROM note ORDER BY id')
for (const note of rows) {
  console.log(`${note.id}: ${note.text}`)
}
