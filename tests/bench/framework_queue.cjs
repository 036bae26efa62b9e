// A producer or a worker of the job queue liteque, on the file DATABASE. It does not know whether that file is replicated.
//
// With the argument `migrate`, it creates the tables and prints its versions. Otherwise it answers each line of input with the
// jobs that it has enqueued or run, and with its failures, since the previous answer:
//   produce QUEUE SECONDS    enqueues jobs for that time
//   work QUEUE               begins to run jobs in the background
//   finish QUEUE             runs the remaining jobs, and stops
const { readFileSync } = require('node:fs')
const { createInterface } = require('node:readline')
const { setTimeout: sleep } = require('node:timers/promises')
const { Runner, SqliteQueue, buildDBClient, migrateDB } = require('liteque')

const POLL_INTERVAL_MS = 10
// Producers pause at this many waiting jobs. Otherwise the last jobs could run long after the end of the measurement.
const LARGEST_BACKLOG = 100

const database = buildDBClient(process.env.DATABASE)
const jobs = []
const failures = []
let stopWorking

function recordFailure (error) {
  failures.push((error.cause ?? error).message)
}

function createRunner (queue) {
  const handlers = { run: async job => jobs.push(job.data.id), onError: async job => recordFailure(job.error) }
  return new Runner(queue, handlers, { concurrency: 1, pollIntervalMs: POLL_INTERVAL_MS, timeoutSecs: 60 })
}

async function produce (queue, seconds) {
  const deadline = performance.now() + 1000 * seconds
  for (let count = 0; performance.now() < deadline; count++) {
    const id = `${process.pid}-${count}`
    try {
      while ((await queue.stats()).pending >= LARGEST_BACKLOG && performance.now() < deadline) await sleep(POLL_INTERVAL_MS)
      await queue.enqueue({ id, text: 'x'.repeat(200) })
      jobs.push(id)
    } catch (error) {
      recordFailure(error)
    }
  }
}

// A runner ends when it fails to take a job, so it is restarted, as a service manager would do.
async function keepRunning (runner) {
  while (true) {
    try {
      return await runner.run()
    } catch (error) {
      recordFailure(error)
      await sleep(POLL_INTERVAL_MS)
    }
  }
}

async function work (queue) {
  const runner = createRunner(queue)
  const running = keepRunning(runner)
  stopWorking = () => {
    runner.stop()
    return running
  }
}

async function finish (queue) {
  await stopWorking()
  await createRunner(queue).runUntilEmpty().catch(recordFailure)
}

async function serve () {
  // liteque does not catch the error if it fails to record that a job has failed.
  process.on('unhandledRejection', recordFailure)

  for await (const line of createInterface({ input: process.stdin })) {
    const [command, name, seconds] = line.split(' ')
    const queue = new SqliteQueue(name, database, { defaultJobArgs: { numRetries: 3 }, keepFailedJobs: true })
    await { produce, work, finish }[command](queue, Number(seconds))
    console.log(JSON.stringify({ jobs: jobs.splice(0), failures: failures.splice(0) }))
  }
}

function migrate () {
  migrateDB(database)

  const versions = { 'Node.js': process.versions.node }
  for (const name of ['liteque', 'better-sqlite3']) {
    versions[name] = JSON.parse(readFileSync(`${process.env.NODE_PATH}/${name}/package.json`)).version
  }
  versions['its SQLite'] = database.$client.prepare('SELECT sqlite_version()').pluck().get()
  console.log(JSON.stringify(versions))
}

if (process.argv[2] === 'migrate') {
  migrate()
} else {
  serve().catch(error => {
    console.error(error)
    process.exit(1)
  })
}
