// Runs each line of its input as SQL, and responds with one line: "ok" and the first column of the rows, or "error" and the cause.
//
//   session.mjs DRIVER FILE      DRIVER: node:sqlite, better-sqlite3, sqlite3 or bun:sqlite
import { createInterface } from 'node:readline'
import { promisify } from 'node:util'

const [driver, file] = process.argv.slice(2)
const exported = await import(driver)
const Database = exported.DatabaseSync ?? exported.default.Database ?? exported.default
const database = new Database(file)

function rowsOf(sql) {
  if (driver === 'sqlite3') return promisify(database.all).call(database, sql)
  const statement = database.prepare(sql)
  if (/^(SELECT|PRAGMA)/.test(sql)) return statement.all()
  statement.run()
  return []
}

await rowsOf('PRAGMA busy_timeout = 5000')
await rowsOf('PRAGMA journal_mode = WAL')
for await (const line of createInterface({ input: process.stdin })) {
  try {
    console.log(['ok', ...(await rowsOf(line)).map((row) => Object.values(row)[0])].join(' '))
  } catch (error) {
    console.log('error', error.message)
  }
}
