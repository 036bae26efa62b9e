// No statement runs outside its transaction, and a request leaves nothing behind in its connection.
import assert from 'node:assert/strict';
import { test } from 'node:test';

import { assertPending, column, connect, database, errorOf, lock, needsLibrary } from './fixture.mjs';

const CHILD = 'CREATE TABLE child(x REFERENCES t(x) ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED)';

test('withTransaction commits after a return, and rolls back after an error', async (t) => {
  const { client } = await database(t);
  const result = await client.withTransaction(async (tx) => {
    await tx.execute('INSERT INTO t VALUES(1)');
    return [await column(tx), await column(client)];
  });
  assert.deepEqual(result, [[1], []]);

  await assert.rejects(client.withTransaction((tx) => tx.batch(['INSERT INTO t VALUES(2)', 'INSERT INTO t VALUES(1)'])), /UNIQUE/);
  await assert.rejects(client.batch(['INSERT INTO t VALUES(2)', 'INSERT INTO t VALUES(1)']), /UNIQUE/);
  await assert.rejects(client.withTransaction((tx) => tx.rollback()), { code: 'TRANSACTION_CLOSED' });
  await client.withTransaction((tx) => Promise.all([tx.execute('INSERT INTO t VALUES(3)'), tx.commit()]));
  assert.deepEqual(await column(client), [1, 3]);
});

test('a transaction that has ended refuses statements', async (t) => {
  const { client } = await database(t);
  let transaction;
  {
    await using tx = transaction = await client.transaction();
    await tx.execute('INSERT INTO t VALUES(1)');
  }
  await assert.rejects(transaction.execute('INSERT INTO t VALUES(2)'), { code: 'TRANSACTION_CLOSED' });
  await assert.rejects(transaction.commit(), { code: 'TRANSACTION_CLOSED' });
  assert.deepEqual([transaction.closed, await column(client)], [true, []]);
});

test("nothing runs after SQLite's own rollback", async (t) => {
  const { client } = await database(t);
  const tx = await client.transaction();
  const [first, ...later] = await Promise.all([
    tx.execute('INSERT OR ROLLBACK INTO t VALUES(1), (1)'), tx.execute('INSERT INTO t VALUES(2)'), tx.executeMultiple('INSERT INTO t VALUES(3)'), tx.commit(),
  ].map(errorOf));
  for (const error of later) assert.deepEqual([error.code, error.cause.message], ['TRANSACTION_CLOSED', first.message]);
  await tx.rollback();
  assert.deepEqual(await column(client), []);
});

test('SQL cannot end a transaction of the client', async (t) => {
  const { client } = await database(t);
  await using tx = await client.transaction();
  await assert.rejects(tx.executeMultiple('INSERT INTO t VALUES(1); /**/ END; INSERT INTO t VALUES(2)'), /cannot run COMMIT/);
  await assert.rejects(tx.batch(['ROLLBACK', 'INSERT INTO t VALUES(3)']), /cannot run ROLLBACK/);
  await tx.executeMultiple('SAVEPOINT s; INSERT INTO t VALUES(4); ROLLBACK TO s; RELEASE s');
  assert.deepEqual([await column(tx), await column(client)], [[1], []]);
});

test('no connection returns to the pool inside a transaction', async (t) => {
  const { client, url } = await database(t);
  await client.execute(CHILD);
  const other = connect(t, url, { timeout: 0 });
  const cases = [
    [() => client.execute('BEGIN IMMEDIATE'), /use transaction/],
    [() => client.execute('SAVEPOINT s'), /left open/],
    [() => client.executeMultiple('BEGIN; INSERT INTO t VALUES(1)'), /left open/],
    [() => client.executeMultiple('BEGIN; INSERT INTO t VALUES(1); nonsense; COMMIT'), /syntax/],
    [() => client.withTransaction((tx) => tx.execute('INSERT INTO child VALUES(1)')), /FOREIGN KEY/],
    [() => connect(t, url, { setup: 'BEGIN IMMEDIATE' }).execute('SELECT 1'), /setup leaves a transaction open/],
  ];
  for (const [request, message] of cases) {
    await assert.rejects(request, message);
    await other.batch([]);
    assert.deepEqual(await column(client), []);
  }

  await client.executeMultiple('-- a comment\nBEGIN; INSERT INTO t VALUES(1); COMMIT; VACUUM');
  await client.execute('VACUUM');
  assert.deepEqual(await column(client), [1]);
});

test('a read transaction cannot write, and the next request can', async (t) => {
  const { client } = await database(t);
  await using tx = await client.transaction('read');
  await assert.rejects(tx.execute('INSERT INTO t VALUES(1)'), { code: 'SQLITE_READONLY' });
  await tx.commit();
  await client.execute('INSERT INTO t VALUES(1)');
});

test('a change of the connection is refused alone, and otherwise ends with its request', async (t) => {
  const { client } = await database(t, { setup: 'PRAGMA cache_size = 77' });
  const state = `SELECT cache_size || ' ' || (SELECT count(*) FROM pragma_database_list WHERE name = 'other') || ' ' ||
    (SELECT count(*) FROM sqlite_temp_master) FROM pragma_cache_size`;
  for (const sql of ['/**/ PRAGMA main.Cache_Size(5)', "ATTACH ':memory:' AS other", 'CREATE TABLE temp.u(x)', 'CREATE TEMP VIEW v AS SELECT 1']) {
    await assert.rejects(client.execute(sql), /put it in the option setup/);
    await client.executeMultiple(sql);
    assert.notDeepEqual((await client.batch([sql, state]))[1].rows[0][0], '77 0 0');
    assert.deepEqual(await column(client, state), ['77 0 0']);
  }

  await client.execute('PRAGMA user_version = 3');
  assert.deepEqual([await column(client, 'PRAGMA user_version'), await column(client, 'PRAGMA table_info(t)')], [[3], [0]]);
});

test('a single statement cannot ask about an earlier request', async (t) => {
  const { client } = await database(t);
  const sql = 'SELECT last_insert_rowid()';
  assert.equal((await client.batch(['INSERT INTO t VALUES(1)', sql]))[1].rows[0][0], 1);
  await assert.rejects(client.execute(sql), /inside the transaction/);
});

test('foreign keys are off only on request, and only for that transaction', async (t) => {
  const { client } = await database(t);
  await client.batch([CHILD, 'INSERT INTO t VALUES(1)', 'INSERT INTO child VALUES(1)']);
  const rebuild = ['PRAGMA foreign_keys=OFF', 'DROP TABLE t', 'CREATE TABLE t(x UNIQUE)', 'INSERT INTO t VALUES(1)', 'PRAGMA foreign_keys=ON'];
  await assert.rejects(client.batch(rebuild), /foreignKeys: false/);
  await client.migrate(rebuild);
  await client.withTransaction((tx) => tx.migrate(rebuild), { foreignKeys: false });
  assert.deepEqual([await column(client, 'SELECT x FROM child'), await column(client, 'PRAGMA foreign_keys')], [[1], [1]]);
});

test('an exclusive connection is refused', async (t) => {
  const { client, url } = await database(t);
  const sql = 'PRAGMA locking_mode = EXCLUSIVE';
  await assert.rejects(client.executeMultiple(sql), /connection of its own/);
  await assert.rejects(connect(t, url, { setup: sql }).execute('SELECT 1'), /connection of its own/);
});

test('dqlite_lock() is refused', needsLibrary, async (t) => {
  const { client, url } = await database(t);
  for (const sql of ["SELECT DQLITE_LOCK('a')", "WITH a AS (SELECT dqlite_lock('a')) SELECT * FROM a"]) {
    await assert.rejects(client.execute(sql), /connection of its own/);
    await assert.rejects(client.executeMultiple(sql), /connection of its own/);
    await assert.rejects(connect(t, url, { setup: sql }).execute('SELECT 1'), /connection of its own/);
  }
});

test('a signal cancels a request that waits, and rolls a transaction back', async (t) => {
  const { client } = await database(t);
  const [holder, waiter] = [new AbortController(), new AbortController()];
  const tx = await client.transaction('write', { signal: holder.signal });
  await tx.execute('INSERT INTO t VALUES(1)');
  const cancelled = client.execute({ sql: 'INSERT INTO t VALUES(2)', signal: waiter.signal });
  const next = client.execute('INSERT INTO t VALUES(3)');

  waiter.abort(new Error('no longer needed'));
  await assert.rejects(cancelled, /no longer needed/);
  await assertPending(next);

  holder.abort(new Error('too slow'));
  await next;
  await assert.rejects(tx.execute('INSERT INTO t VALUES(4)'), /too slow/);
  await assert.rejects(tx.commit(), /too slow/);
  assert.deepEqual(await column(client), [3]);
});

test('a signal during BEGIN leaves no transaction', async (t) => {
  const { client, url } = await database(t);
  const unlock = lock(url);
  const controller = new AbortController();
  const begun = client.withTransaction(() => assert.fail('the work has run'), { signal: controller.signal });
  await assertPending(begun);
  controller.abort();
  unlock();
  await assert.rejects(begun, { name: 'AbortError' });
  await client.execute('INSERT INTO t VALUES(1)');
});
