// The application for Node's cluster. Each worker has one connection. SIGHUP replaces all workers.

import cluster from 'node:cluster'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { DatabaseSync } from 'node:sqlite'

const statements = JSON.parse(readFileSync('statements.json'))

function run (database, name, number) {
  const values = [Number(number)]
  for (const sql of statements[name]) {
    try {
      values.push(...database.prepare(sql.replace(/\$(\d)/g, (_, index) => values[index])).all().flatMap(Object.values))
    } catch (error) {
      if (database.isTransaction) database.exec('ROLLBACK')
      return { code: error.errcode, sql, ...database.prepare('SELECT dqlite_last_error() AS message').get() }
    }
  }
  return { code: 0, values }
}

if (cluster.isPrimary) {
  // Workers accept by themselves: a connection that the primary hands to one as it dies is never closed.
  cluster.schedulingPolicy = cluster.SCHED_NONE
  const start = () => cluster.fork().on('error', console.error)
  for (let count = 0; count < 3; count++) start()
  cluster.on('exit', (_, code, signal) => {
    console.error(`a worker ended with ${signal ?? code}`)
    start()
  })
  process.on('SIGHUP', () => Object.values(cluster.workers).forEach((worker) => worker.process.kill()))
} else {
  const database = new DatabaseSync('app.db', { timeout: 60000 })
  const server = createServer((request, response) => {
    response.end(JSON.stringify({ pid: process.pid, ...run(database, ...request.url.split('/').slice(1)) }))
  }).listen('socket')
  process.on('SIGTERM', () => server.close(() => process.exit()))
}
