// The driver of the dialect, called as Kysely calls it. tests/integration/languages has the tests with Kysely itself.
import assert from 'node:assert/strict';
import { test } from 'node:test';

import { kyselyDialect } from 'sqlite-quorum/async';

import { column, database } from './fixture.mjs';

const query = (sql, ...parameters) => ({ sql, parameters });
const insert = (value) => query('INSERT INTO t VALUES(?)', value);

async function connectDriver(target) {
  const driver = kyselyDialect(target, { SqliteAdapter: class {} }).createDriver();
  return [driver, await driver.acquireConnection()];
}

test('rows are plain objects', async (t) => {
  const [, connection] = await connectDriver((await database(t)).client);
  assert.deepEqual(await connection.executeQuery(query('INSERT INTO t VALUES(?) RETURNING x AS length, 2 AS __proto__', Buffer.from('a'))),
    { rows: [{ length: Buffer.from('a'), ['__proto__']: 2 }], numAffectedRows: 1n, insertId: 1n });
});

test('savepoints undo a part of a transaction', async (t) => {
  const { client } = await database(t);
  const [driver, connection] = await connectDriver(client);
  await driver.beginTransaction(connection, {});
  await connection.executeQuery(insert(1));
  await driver.savepoint(connection, 'a"b');
  await connection.executeQuery(insert(2));
  await driver.rollbackToSavepoint(connection, 'a"b');
  await driver.releaseSavepoint(connection, 'a"b');
  await driver.commitTransaction(connection);
  assert.deepEqual(await column(client), [1]);

  await driver.beginTransaction(connection, { accessMode: 'read only' });
  await assert.rejects(connection.executeQuery(insert(3)), { code: 'SQLITE_READONLY' });
  await driver.releaseConnection(connection);
});

test('inside a transaction of the client, a transaction is a savepoint', async (t) => {
  const { client } = await database(t);
  await client.withTransaction(async (tx) => {
    const [driver, connection] = await connectDriver(tx);
    for (const [value, end] of [[1, 'commitTransaction'], [2, 'rollbackTransaction']]) {
      await driver.beginTransaction(connection, {});
      await connection.executeQuery(insert(value));
      await driver[end](connection);
    }
    await driver.releaseConnection(connection);
    assert.deepEqual(await column(client), []);
  });
  assert.deepEqual(await column(client), [1]);
});

test('a stream reads on demand, and frees its worker however it ends', async (t) => {
  const [driver, connection] = await connectDriver((await database(t)).client);
  const endless = 'WITH RECURSIVE n(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM n) SELECT x FROM n';
  for (let round = 0; round < 5; round++) {
    for await (const { rows } of connection.streamQuery(query(endless), 2)) {
      assert.deepEqual(rows, [{ x: 1 }, { x: 2 }]);
      break;
    }
    await assert.rejects(Array.fromAsync(connection.streamQuery(query('SELECT nonsense'), 2)), /no such column/);
  }

  await driver.beginTransaction(connection, {});
  const chunks = await Array.fromAsync(connection.streamQuery(query(`${endless} LIMIT ?`, 3), 2));
  assert.deepEqual(chunks.map(({ rows }) => rows), [[{ x: 1 }, { x: 2 }], [{ x: 3 }]]);

  const unfinished = connection.streamQuery(query(endless), 1);
  await unfinished.next();
  await driver.commitTransaction(connection);
  await assert.rejects(unfinished.next(), { code: 'TRANSACTION_CLOSED' });
});
