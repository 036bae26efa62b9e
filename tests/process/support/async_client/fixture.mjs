// Helpers for the tests of sqlite-quorum/async. async_client_test.py runs each file in an empty directory, in which the package is installed.
import assert from 'node:assert/strict';
import { mkdirSync } from 'node:fs';
import { resolve } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { setImmediate as nextTurn } from 'node:timers/promises';

import { load, uri } from 'sqlite-quorum';
import { createClient } from 'sqlite-quorum/async';

export const isPlain = process.platform !== 'linux';
export const needsLibrary = { skip: isPlain };
export const PATIENT_MS = 60_000;

/** The pool's workers that are alive. */
export const workers = new Set();
process.on('worker', (worker) => {
  workers.add(worker);
  worker.on('exit', () => workers.delete(worker));
});

let databases = 0;
mkdirSync('data', { recursive: true });
load(new DatabaseSync(':memory:', { allowExtension: true }));

export function newFile() {
  return resolve('data', `${++databases}.db`);
}

/** Returns a client that is closed after the test. */
export function connect(t, url, options = {}) {
  const client = createClient({ url, timeout: PATIENT_MS, ...options });
  t.after(() => client.close());
  return client;
}

/** Returns a new database with the table t. */
export async function database(t, options = {}) {
  const file = newFile();
  const url = uri(file);
  const client = connect(t, url, options);
  await client.execute('CREATE TABLE t(x UNIQUE)');
  return { client, file, url };
}

/** Returns the values of the first column. */
export async function column(executor, sql = 'SELECT x FROM t ORDER BY x', args = []) {
  return (await executor.execute(sql, args)).rows.map((row) => row[0]);
}

/** Takes the write lock outside the pool, and returns a function that releases it. */
export function lock(url) {
  const db = new DatabaseSync(url, { timeout: PATIENT_MS });
  db.exec('BEGIN IMMEDIATE');
  return () => db.close();
}

export async function assertPending(promise) {
  const pending = Symbol('pending');
  assert.equal(await Promise.race([promise, nextTurn(pending)]), pending);
}

export function errorOf(promise) {
  return promise.then((result) => assert.fail(`no error, but ${JSON.stringify(result)}`), (error) => error);
}

/** Returns an error like that of node:sqlite. */
export function sqliteError(errcode) {
  return Object.assign(new Error(`error ${errcode}`), { code: 'ERR_SQLITE_ERROR', errcode });
}
