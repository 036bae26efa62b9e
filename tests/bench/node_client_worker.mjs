// The program that node_client.py measures: node node_client_worker.mjs client|blocking DIRECTORY
//
// Each line of input is a JSON array with the name of a command and its arguments. The answer is the command's number.
import { createInterface } from 'node:readline';
import { DatabaseSync } from 'node:sqlite';

import { load, uri } from 'sqlite-quorum';
import { createClient } from 'sqlite-quorum/async';

const TIMEOUT_MS = 60_000; // no statement fails for a lock, so nothing is retried
const ITEMS = 200;
const TEXT = 'x'.repeat(100);

const [mode, directory] = process.argv.slice(2);
const urlOf = (tenant) => uri(`${directory}/${tenant}.db`, { timeout: TIMEOUT_MS, may_host: 0 });
const randomBelow = (end) => Math.floor(Math.random() * end);

// Each of these returns a function that runs a statement on a tenant, and returns the rows or a promise of them.
const OPENERS = {
  client(tenant) {
    const client = createClient({ url: urlOf(tenant), timeout: TIMEOUT_MS });
    return (sql, ...args) => client.execute(sql, args).then(({ rows }) => rows);
  },

  blocking(tenant) {
    const db = new DatabaseSync(urlOf(tenant), { timeout: TIMEOUT_MS });
    const statements = new Map();
    return (sql, ...args) => statements.getOrInsertComputed(sql, () => db.prepare(sql)).all(...args);
  },
};

const opened = new Map();
const run = (tenant, sql, ...args) => opened.getOrInsertComputed(tenant, OPENERS[mode])(sql, ...args);

function expectRows(rows, count) {
  if (rows.length !== count) throw new Error(`a query returned ${rows.length} rows instead of ${count}`);
}

// Returns how often `request` has run in all loops.
async function repeat(seconds, loops, request) {
  const deadline = performance.now() + 1000 * seconds;
  let count = 0;
  await Promise.all(Array.from({ length: loops }, async () => {
    do {
      await request();
      count++;
    } while (performance.now() < deadline);
  }));
  return count;
}

let lastIndex = 0;

const COMMANDS = {
  // Creates every step-th tenant, so that several processes can share the work.
  create(first, end, step, hasItems) {
    for (let tenant = first; tenant < end; tenant += step) {
      using db = new DatabaseSync(urlOf(tenant), { timeout: TIMEOUT_MS });
      db.exec('BEGIN IMMEDIATE; CREATE TABLE log(id INTEGER PRIMARY KEY, text TEXT)');
      if (hasItems) {
        db.exec(`CREATE TABLE item(id INTEGER PRIMARY KEY, amount INTEGER, text TEXT);
          WITH RECURSIVE n(id) AS (VALUES(0) UNION ALL SELECT id + 1 FROM n LIMIT ${ITEMS}) INSERT INTO item SELECT id, id, '${TEXT}' FROM n`);
      }
      db.exec('COMMIT');
    }
    return 0;
  },

  async value(sql) {
    const [row] = await run(0, sql);
    return row.value;
  },

  // Opens all tenants, and returns the number of rows that `write` has added to them.
  async count(tenants) {
    let sum = 0;
    for (let tenant = 0; tenant < tenants; tenant++) sum += (await run(tenant, 'SELECT count(*) AS value FROM log'))[0].value;
    return sum;
  },

  read: (seconds, tenants, count) => repeat(seconds, 1, async () => {
    const sql = `SELECT id, amount, text FROM item WHERE ${count === 1 ? 'id = ?' : `id >= ? LIMIT ${count}`}`;
    expectRows(await run(randomBelow(tenants), sql, randomBelow(ITEMS - count)), count);
  }),

  write: (seconds, tenants, loops) => repeat(seconds, loops, () => run(randomBelow(tenants), 'INSERT INTO log(text) VALUES(?)', TEXT)),

  list: (seconds, tenants) => repeat(seconds, 1, async () => {
    expectRows(await run(0, 'SELECT name, last_index FROM dqlite_databases'), tenants);
  }),

  poll: (seconds) => repeat(seconds, 1, async () => {
    const rows = await run(0, 'SELECT name, last_index FROM dqlite_databases WHERE last_index > ?', lastIndex);
    for (const row of rows) lastIndex = Math.max(lastIndex, row.last_index);
  }),
};

load(new DatabaseSync(':memory:', { allowExtension: true }));
for await (const line of createInterface({ input: process.stdin })) {
  const [command, ...args] = JSON.parse(line);
  console.log(String(await COMMANDS[command](...args)));
}
