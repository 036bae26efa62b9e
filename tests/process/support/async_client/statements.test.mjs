// Arguments, results and errors.
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, readdirSync } from 'node:fs';
import { createRequire } from 'node:module';
import { test } from 'node:test';

import { uri } from 'sqlite-quorum';
import { DatabaseError, classify, createClient } from 'sqlite-quorum/async';

import { column, connect, database, errorOf, isPlain, needsLibrary } from './fixture.mjs';

test('require and import give the same module', () => {
  assert.equal(createRequire(import.meta.url)('sqlite-quorum/async').createClient, createClient);
});

test('the database is replicated only on Linux', async (t) => {
  await database(t);
  assert.equal(readdirSync('data').includes('dqlite-node'), !isPlain);
});

test('values keep their types', async (t) => {
  const { client } = await database(t);
  const bytes = (...values) => Uint8Array.from(values).buffer;
  const cases = [
    [null, null, 'null'], ['a\0é', 'a\0é', 'text'], [7, 7, 'integer'], [7n, 7, 'integer'], [0.5, 0.5, 'real'], [Infinity, Infinity, 'real'],
    [2 ** 53, 2 ** 53, 'real'], [2n ** 53n, 2n ** 53n, 'integer'], [-(2n ** 63n), -(2n ** 63n), 'integer'], [true, 1, 'integer'],
    [new Date(1234), 1234, 'integer'], [Buffer.from('abc').subarray(1), bytes(98, 99), 'blob'], [bytes(), bytes(), 'blob'],
    [new DataView(bytes(1, 2, 3), 2), bytes(3), 'blob'],
  ];
  for (const [given, value, type] of cases) {
    assert.deepEqual((await client.execute('SELECT ?1 AS value, typeof(?1) AS type', [given])).rows, [{ value, type }]);
  }
});

test('arguments are copied at the call', async (t) => {
  const { client } = await database(t);
  const args = [Buffer.from('a')];
  const values = column(client, 'SELECT hex(?)', args);
  args[0].fill(0);
  assert.deepEqual(await values, ['61']);
});

test('parameters are bound by name or by position', async (t) => {
  const { client } = await database(t);
  const sql = `SELECT :a || @b || $c || :a || '?'':x' AS "?" /* ? */, 1 AS a$b -- :y`;
  assert.deepEqual(await column(client, sql, { a: 1, '@b': 2, c: 3, unused: 4 }), ["1231?':x"]);
  assert.deepEqual(await column(client, sql, [1, 2, 3]), ["1231?':x"]);
  assert.deepEqual(await column(client, 'SELECT ?2 || ?1 || ? || :a', [1, 2, 3, 4]), ['2134']);
});

test('wrong arguments are refused, and change nothing', async (t) => {
  const { client, url } = await database(t);
  const insert = 'INSERT INTO t VALUES(?)';
  const cases = [
    [[insert, [undefined]], /parameter 1.*got undefined/], [[insert, [{}]], /got object/], [[insert, [NaN]], /cannot store NaN/],
    [[insert, [new Date(NaN)]], /Invalid Date/], [[insert, [2n ** 63n]], /cannot store 9223372036854775808/],
    [[insert], /needs 1, but got 0/], [[insert, [1, 2]], /needs 1, but got 2/], [[insert, 1], /expected an array/],
    [[insert, Buffer.from('a')], /expected an array/], [[insert, { x: 1 }], /without a name/],
    [['INSERT INTO t VALUES(:x)', { y: 1 }], /:x has no value/], [[null], /invalid statement/], [[' -- '], /no statements/],
    [['INSERT INTO t VALUES(1); SELECT 1'], /one statement/], [['INSERT INTO t VALUES(1)\0, (2)'], /null byte/],
    [[{ sql: insert, args: [1], signal: true }], /AbortSignal/],
  ];
  for (const [args, message] of cases) await assert.rejects(client.execute(...args), message);
  await assert.rejects(client.batch([[insert, [1]], [insert]]), /needs 1/);
  await assert.rejects(client.batch(insert), /expected an array/);
  await assert.rejects(client.transaction('exclusive'), /transaction mode/);
  await assert.rejects(client.withTransaction(() => {}, { foreignkeys: false }), /option 'foreignkeys'/);
  assert.deepEqual(await column(client, 'SELECT x FROM t; -- a comment'), []);

  for (const options of [url, {}, { url, timeout: '5s' }, { url, timeout: NaN }, { url, setup: [] }, { url, authToken: 'a' }]) {
    assert.throws(() => createClient(options), TypeError);
  }
  for (const memory of [':memory:', '', 'file::memory:', 'file:a?mode=memory']) assert.throws(() => createClient({ url: memory }), /in memory/);
  assert.throws(() => createClient({ url: 'libsql://localhost' }), /no server/);
});

test('every column has its position, whatever its name is', async (t) => {
  const { client } = await database(t);
  const { rows: [row], columns } = await client.execute("SELECT 'a' AS x, 'b' AS x, 'c' AS length, NULL AS __proto__, 0, 5");
  assert.deepEqual(columns, ['x', 'x', 'length', '__proto__', '0', '5']);
  assert.deepEqual(Array.from(row), ['a', 'b', 'c', null, 0, 5]);
  assert.deepEqual(Object.entries(row), [['5', 5], ['x', 'a'], ['__proto__', null]]);
  assert.equal(Object.getPrototypeOf(row), Object.prototype);
});

test('the columns follow the schema', async (t) => {
  const { client, url } = await database(t);
  await client.execute('SELECT * FROM t');
  await connect(t, url).executeMultiple('ALTER TABLE t ADD y TEXT; INSERT INTO t VALUES(1, 2)');
  const { rows, columnTypes } = await client.execute('SELECT * FROM t');
  assert.deepEqual([rows, columnTypes], [[{ x: 1, y: '2' }], ['', 'TEXT']]);
});

test('a result reports only the changes of its own statement', async (t) => {
  const { client } = await database(t);
  const cases = [
    ['INSERT INTO t VALUES(1)', 1, 1n], ['CREATE TABLE u(x)', 0, undefined], ['INSERT INTO u VALUES(1)', 1, 1n],
    ['INSERT INTO t VALUES(2), (3) RETURNING x', 2, 3n], ['INSERT OR IGNORE INTO t VALUES(1)', 0, undefined], ['SELECT 1', 0, undefined],
    ['INSERT INTO t VALUES(1) ON CONFLICT DO UPDATE SET x = 9', 1, undefined], ['INSERT INTO t VALUES(4) ON CONFLICT DO UPDATE SET x = 8', 1, 4n],
    ['WITH old AS (SELECT 2) DELETE FROM t WHERE x IN old', 1, undefined],
  ];
  for (const [sql, ...expected] of cases) {
    const { rowsAffected, lastInsertRowid } = await client.execute(sql);
    assert.deepEqual([rowsAffected, lastInsertRowid], expected, sql);
  }

  const result = await client.execute("INSERT INTO u VALUES(x'00') RETURNING x");
  assert.deepEqual(JSON.parse(JSON.stringify(result)), { columns: ['x'], columnTypes: [''], rows: [['AA==']], rowsAffected: 1, lastInsertRowid: '2' });
});

test('RETURNING does not hide a failed commit', async (t) => {
  const { client } = await database(t);
  await client.execute('CREATE TABLE child(x REFERENCES t(x) DEFERRABLE INITIALLY DEFERRED)');
  await assert.rejects(client.execute('INSERT INTO child VALUES(1) RETURNING x'), { code: 'SQLITE_CONSTRAINT', rawCode: 787 });
});

test('an error has a name and a number', async (t) => {
  const { client } = await database(t);
  const error = await errorOf(client.execute('INSERT INTO t VALUES(1), (1)'));
  assert.ok(error instanceof DatabaseError);
  assert.deepEqual([error.code, error.rawCode, error.message, classify(error)], ['SQLITE_CONSTRAINT', 2067, 'UNIQUE constraint failed: t.x', undefined]);
});

test("an error has the library's text only if that belongs to it", needsLibrary, async (t) => {
  const { client, file } = await database(t);
  const misspelled = connect(t, uri(file, { timeout: 'soon' }));
  const missing = connect(t, 'missing/plain.db');
  for (let round = 0; round < 2; round++) {
    await assert.rejects(misspelled.execute('SELECT 1'), { code: 'SQLITE_CANTOPEN', message: /soon/ });
    await assert.rejects(missing.execute('SELECT 1'), { code: 'SQLITE_CANTOPEN', message: 'unable to open database file' });
    await assert.rejects(client.execute("SELECT dqlite_wait('nonsense')"), /position/);
    await assert.rejects(client.batch(['DELETE FROM t'], 'read'), { code: 'SQLITE_READONLY', message: 'attempt to write a readonly database' });
  }
});

test('a dropped database fails once, and its name can be used again', needsLibrary, async (t) => {
  const { client, file, url } = await database(t);
  await Promise.all([column(client), column(client), column(client)]);
  const other = await database(t);
  await other.client.execute('SELECT dqlite_drop(?)', [file.split('/').at(-1)]);
  await connect(t, url).executeMultiple('CREATE TABLE t(x); INSERT INTO t VALUES(1)');

  await assert.rejects(column(client), { code: 'DROPPED', rawCode: 10254, message: /dropped/ });
  assert.deepEqual(await Promise.all([column(client), column(client), column(client)]), [[1], [1], [1]]);
});

test('a relative path stays where it was at the creation of the client', async (t) => {
  const clients = [connect(t, uri('data/a ?#%.db')), connect(t, 'plain.db')];
  mkdirSync('elsewhere');
  process.chdir('elsewhere');
  try {
    for (const client of clients) await client.execute('CREATE TABLE t(x)');
  } finally {
    process.chdir('..');
  }
  assert.deepEqual([existsSync('data/a ?#%.db'), existsSync('plain.db'), readdirSync('elsewhere')], [true, true, []]);
});

test('without the library, what needs a node is refused', { skip: !isPlain }, () => {
  mkdirSync('replicated/dqlite-node', { recursive: true });
  assert.throws(() => createClient({ url: 'replicated/app.db' }), /belongs to the node/);
  assert.throws(() => createClient({ url: 'file:app.db?listen=127.0.0.1' }), /need Linux/);
});

test('the plain path of a replicated database is refused, because its file may be out of date', needsLibrary, async (t) => {
  const { file } = await database(t);
  for (const url of [file, `file:${file}`]) assert.match((await errorOf(connect(t, url).execute('SELECT * FROM t'))).message, /use uri\(\)/);

  await connect(t, `file:${file}.cache?vfs=unix`).execute('CREATE TABLE plain(x)');
});
