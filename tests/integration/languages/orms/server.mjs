// An application for the tests of ORMs. Each line of the input is a JSON array: a tag, the name of a request, and its arguments.
// Requests run concurrently, and each is answered by a line with its tag. orm.mjs is one of the other modules of this folder.

import { createInterface } from 'node:readline'
import { classify, retry } from 'sqlite-quorum/async'
import { client } from './database.mjs'
import * as orm from './orm.mjs'

// Returns the result of `work` or its failure, and the number of timers that the event loop ran meanwhile.
async function observe (work) {
  let ticks = 0
  const timer = setInterval(() => ticks++, 10)
  try {
    return { result: await work(), ticks }
  } catch (error) {
    return { failure: classify(error) ?? 'other', message: orm.messageOf(error), ticks }
  } finally {
    clearInterval(timer)
  }
}

const requests = {
  sql: async (sql) => (await client.execute(sql)).rows.map((row) => row[0]),
  run: async (module) => { await import(module) },
  read: () => orm.texts(),
  insert: async (text) => { await orm.insert(text) },

  // No constraint keeps a note from being added twice. `failure` is the argument of dqlite_fail_commit() in the first attempt.
  async add (text, { failure, ...options } = {}) {
    let attempts = 0
    await retry(() => orm.transaction(async (tx) => {
      if (++attempts === 1 && failure) await orm.failCommit(failure, tx)
      if (options.idempotent && (await orm.texts(tx)).includes(text)) return
      await orm.insert(text, tx)
    }), options)
    return attempts
  },

  addAndThrow: (text) => orm.transaction(async (tx) => {
    await orm.insert(text, tx)
    throw new Error('changed my mind')
  }),
}

createInterface({ input: process.stdin }).on('line', async (line) => {
  const [tag, name, ...values] = JSON.parse(line)
  console.log(JSON.stringify({ tag, ...await observe(() => requests[name](...values)) }))
})
