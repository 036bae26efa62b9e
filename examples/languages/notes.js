// A cluster node in Node.js, with the module sqlite3:
//
//   DQLITE_DATABASE=n2/app.db DQLITE_LISTEN=... DQLITE_JOIN=... DQLITE_TLS=cluster.key node notes.js [TEXT]

const sqlite3 = require('sqlite3')
const { load } = require('sqlite-quorum')

const text = process.argv[2]

function fail (error) {
  if (error) throw error
}

load(new sqlite3.Database(':memory:', fail)).then(() => {
  const database = new sqlite3.Database(process.env.DQLITE_DATABASE, fail)
  database.serialize(() => {
    if (text) database.run('INSERT INTO note(text) VALUES(?)', text, fail)
    database.each('SELECT id, text FROM note ORDER BY id', (error, note) => {
      fail(error)
      console.log(`${note.id}: ${note.text}`)
    })
  })
})
