// A module for Node.js 26 that writes in a worker thread, so that the event loop continues while a write waits for a majority.
// Read with `database`, and write with `await write(sql, ...values)`, which returns the rows of RETURNING.

import { once } from 'node:events'
import { DatabaseSync } from 'node:sqlite'
import { Worker, parentPort, workerData } from 'node:worker_threads'
import { load } from 'sqlite-quorum'

load(new DatabaseSync(':memory:', { allowExtension: true }))
export const database = new DatabaseSync(process.env.DQLITE_DATABASE, { timeout: 5000 })

let writer
if (workerData === 'writer') {
  parentPort.on('message', ({ sql, values, port }) => {
    try {
      const statement = database.prepare(sql)
      const method = statement.reader === false ? 'run' : 'all' // for better-sqlite3
      port.postMessage({ result: statement[method](...values) })
    } catch (error) {
      port.postMessage({ error: { ...error, message: error.message } })
    }
  })
} else {
  writer = new Worker(new URL(import.meta.url), { workerData: 'writer' })
  writer.unref()
}

export async function write (sql, ...values) {
  const { port1, port2 } = new MessageChannel()
  writer.postMessage({ sql, values, port: port2 }, [port2])
  const [{ result, error }] = await once(port1, 'message')
  port1.close()
  if (error) throw Object.assign(new Error(), error)
  return result
}
