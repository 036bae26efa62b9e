// The order in which requests get workers, and the lifetime of workers and connections.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readdirSync, readlinkSync } from 'node:fs';
import { test } from 'node:test';

import { uri } from 'sqlite-quorum';
import { classify } from 'sqlite-quorum/async';

import { assertPending, column, connect, database, errorOf, isPlain, lock, needsLibrary, newFile, workers } from './fixture.mjs';

const times = (count, make) => Promise.all(Array.from({ length: count }, (_, index) => make(index)));

function descriptorsOf(file) {
  return readdirSync('/proc/self/fd').filter((name) => {
    try {
      return readlinkSync(`/proc/self/fd/${name}`) === file;
    } catch {
      return false; // closed meanwhile
    }
  }).length;
}

// Only the event loop can release the lock, so the test would not end if a request blocked it.
test('other tenants and reads continue beside a locked tenant, however many clients it has', async (t) => {
  const [locked, free] = await times(2, () => database(t));
  const unlock = lock(locked.url);
  const writes = times(20, (index) => connect(t, uri(locked.file, { cache: 'private' })).execute('INSERT INTO t VALUES(?)', [index]));

  await times(20, (index) => free.client.execute('INSERT INTO t VALUES(?)', [index]));
  assert.deepEqual(await column(locked.client), []);
  await assertPending(writes);

  unlock();
  await writes;
  assert.equal((await column(locked.client)).length, 20);
});

test('transactions can wait for reads, and there are at most eight workers', async (t) => {
  const tenants = await times(12, () => database(t));
  await times(36, (index) => {
    const { client } = tenants[index % tenants.length];
    return client.withTransaction(async (tx) => {
      await times(5, () => column(client));
      await tx.execute('INSERT INTO t VALUES(?)', [index]);
    });
  });
  assert.deepEqual(await column(tenants[0].client), [0, 12, 24]);
  assert.ok(workers.size <= 8, `${workers.size} workers`);
});

test('read transactions can wait for reads and writes', async (t) => {
  const [source, target] = await times(2, () => database(t));
  await times(12, async (index) => {
    await using tx = await source.client.transaction('read');
    await Promise.all([column(tx), column(source.client), target.client.execute('INSERT INTO t VALUES(?)', [index])]);
  });
  assert.equal((await column(target.client)).length, 12);
});

test('a wait for a worker or for the lock ends with SQLITE_BUSY', async (t) => {
  const { client, url } = await database(t, { timeout: 10 });
  const error = await errorOf(client.withTransaction(() => client.execute('INSERT INTO t VALUES(1)')));
  assert.deepEqual([error.code, error.rawCode, classify(error)], ['SQLITE_BUSY', 5, 'retry']);
  assert.match(error.message, /write through it/);

  const unlock = lock(url);
  await assert.rejects(client.transaction(), { code: 'SQLITE_BUSY', message: /database is locked/ });
  unlock();
  await client.execute('INSERT INTO t VALUES(2)');
  assert.deepEqual(await column(client), [2]);
});

test('close waits for earlier requests, and refuses later ones', async (t) => {
  const { client, url } = await database(t);
  const tx = await client.transaction();
  const waiting = client.execute('INSERT INTO t VALUES(2)');
  const closed = client.close();
  await assert.rejects(client.execute('SELECT 1'), { code: 'CLIENT_CLOSED' });
  await assert.rejects(client.transaction(), { code: 'CLIENT_CLOSED' });
  await assertPending(closed);

  await tx.execute('INSERT INTO t VALUES(1)');
  await Promise.all([tx.commit(), waiting, closed]);
  assert.deepEqual(await column(connect(t, url)), [1, 2]);

  client.reconnect();
  assert.deepEqual(await column(client), [1, 2]);
});

test('close rolls back a forgotten transaction', async (t) => {
  const { client, url } = await database(t, { timeout: 10 });
  const tx = await client.transaction();
  await tx.execute('INSERT INTO t VALUES(1)');
  await client.close();
  await assert.rejects(tx.commit(), { code: 'CLIENT_CLOSED' });
  assert.deepEqual(await column(connect(t, url)), []);
});

test('close reaches a worker that serves another client', async (t) => {
  const file = `${process.cwd()}/plain.db`;
  const { client: other } = await database(t);
  const client = connect(t, file);
  await client.execute('CREATE TABLE t(x)');
  await other.close();
  other.reconnect();

  await using tx = await other.transaction(); // takes the worker that was used last
  assert.equal(descriptorsOf(file), 1);
  await client.close();
  assert.equal(descriptorsOf(file), 0);
  await tx.execute('INSERT INTO t VALUES(1)');
});

test('a worker that exits tells whether its request may have been committed', async (t) => {
  const [open, blocked] = await times(2, () => database(t));
  const tx = await open.client.transaction();
  await tx.execute('INSERT INTO t VALUES(1)');
  const unanswered = errorOf(blocked.client.executeMultiple('BEGIN; COMMIT'));
  // The request is sent in microtasks, and its answer cannot arrive before the event loop continues.
  for (let turn = 0; turn < 10; turn++) await null;
  for (const worker of workers) worker.removeAllListeners('message');
  await Promise.all([...workers].map((worker) => worker.terminate()));

  const [sent, unsent] = [await unanswered, await errorOf(tx.commit())];
  assert.deepEqual([sent.code, classify(sent), unsent.code, classify(unsent)], ['WORKER_EXITED', 'unknown', 'WORKER_EXITED', 'retry']);
  await times(10, (index) => open.client.execute('INSERT INTO t VALUES(?)', [index + 10]));
  assert.deepEqual(await column(open.client, 'SELECT min(x) FROM t'), [10]);
});

function runModule(source, descriptors = 'hard') {
  const head = "import { uri } from 'sqlite-quorum'; import { createClient } from 'sqlite-quorum/async';";
  const imitation = isPlain ? ['--require', './imitate.cjs'] : [];
  const command = [process.execPath, ...imitation, '--input-type=module', '--eval', head + source];
  return execFileSync('bash', ['-c', `ulimit -n ${descriptors} && exec "$@"`, 'bash', ...command], { encoding: 'utf8' });
}

test('the process ends by itself, but not before its requests', async (t) => {
  const file = newFile();
  runModule(`const client = createClient({ url: uri('${file}') });
    client.executeMultiple('CREATE TABLE t(x); INSERT INTO t VALUES(1)');
    client.transaction().then((tx) => tx.execute('INSERT INTO t VALUES(2)'));`);
  assert.deepEqual(await column(connect(t, uri(file))), [1]);
});

test('more clients than descriptors work, and the node outlives their connections', needsLibrary, () => {
  const output = runModule(`import { mkdirSync } from 'node:fs';
    mkdirSync('many');
    const client = createClient({ url: uri('many/app.db') });
    const status = async () => (await client.execute("SELECT value FROM dqlite_status WHERE name IN ('boot_counter', 'term')")).rows.map((row) => row.value);
    await client.execute('CREATE TABLE t(x)');
    const before = await status();
    for (let count = 0; count < 300; count++) await createClient({ url: 'plain.db' }).execute('SELECT count(*) FROM sqlite_master');
    console.log(JSON.stringify([before, await status()]));`, 200);
  const [before, after] = JSON.parse(output);
  assert.equal(before.length, 2);
  assert.deepEqual(after, before);
});

test('a request without an open connection is served while others keep all workers busy', async (t) => {
  const tenants = await times(8, () => database(t));
  let isServed = false;
  const readers = times(32, async (index) => {
    while (!isServed) await column(tenants[index % tenants.length].client);
  });
  await column(connect(t, 'new.db'), 'SELECT 1');
  isServed = true;
  await readers;
});
