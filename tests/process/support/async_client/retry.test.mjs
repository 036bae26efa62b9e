// retry() never commits twice, and no error hides an unknown outcome.
import assert from 'node:assert/strict';
import { test } from 'node:test';

import { classify, retry } from 'sqlite-quorum/async';

import { assertPending, column, database, errorOf, lock, needsLibrary, sqliteError } from './fixture.mjs';

const [BUSY, NOT_LEADER, LEADERSHIP_LOST, NOT_COMMITTED, CONSTRAINT] = [5, 10248, 10506, 10762, 2067];
const APPEND = 'INSERT INTO t SELECT count(*) FROM t';

/** Returns work that throws each of the errors once, and then returns the number of its calls. */
function failing(...codes) {
  let calls = 0;
  return () => {
    if (calls++ < codes.length) throw sqliteError(codes[calls - 1]);
    return calls;
  };
}

/** Returns work whose first COMMIT is made to fail by dqlite_fail_commit(). */
function failingCommit(client, how) {
  let calls = 0;
  return () => client.withTransaction(async (tx) => {
    if (calls++ === 0) await tx.execute('SELECT dqlite_fail_commit(?)', [how]);
    await tx.execute(APPEND);
  });
}

test('classify follows the manual', () => {
  const classes = { retry: [5, 7, 517, 10245, 10762, 11274, 11530], unknown: [10506], elsewhere: [10248, 11018], undefined: [1, 10, 13, 2067, 10254] };
  for (const [name, codes] of Object.entries(classes)) {
    for (const code of codes) assert.equal(String(classify(sqliteError(code))), name, String(code));
  }
});

test('classify looks through wrappers, and prefers an unknown outcome', () => {
  const [busy, lost] = [sqliteError(BUSY), sqliteError(LEADERSHIP_LOST)];
  const cyclic = new Error();
  cyclic.cause = cyclic;
  const cases = [
    [new Error('a query failed', { cause: busy }), 'retry'], [{ code: 'P1008', meta: { driverAdapterError: { cause: { originalCode: '10245' } } } }, 'retry'],
    [{ code: 'SQLITE_BUSY' }, 'retry'], [{ code: 'UNKNOWN_SQLITE_ERROR_10506' }, 'unknown'],
    [Object.assign(sqliteError(BUSY), { cause: lost }), 'unknown'], [new SuppressedError(busy, lost), 'unknown'],
    [new AggregateError([busy, lost]), 'unknown'], [new AggregateError([busy, busy]), 'retry'], [new AggregateError([busy, new Error()]), undefined],
    [cyclic, undefined], [null, undefined], ['text', undefined], [{ errcode: 5 }, undefined], [{ code: 'NOT_LEADER' }, undefined],
  ];
  assert.deepEqual(cases.map(([error]) => classify(error)), cases.map(([, expected]) => expected));
});

test('only what is safe is repeated', async () => {
  assert.equal(await retry(failing(BUSY, NOT_COMMITTED), { timeout: Infinity }), 3);
  assert.equal(await retry(failing(LEADERSHIP_LOST), { idempotent: true }), 2);
  for (const errcode of [LEADERSHIP_LOST, NOT_LEADER, CONSTRAINT]) await assert.rejects(retry(failing(errcode)), { errcode });
  await assert.rejects(retry(failing(BUSY), { timeout: 0 }), { errcode: BUSY });
  await assert.rejects(retry(failing(LEADERSHIP_LOST, BUSY, CONSTRAINT), { idempotent: true }), { errcode: LEADERSHIP_LOST });
  await assert.rejects(retry(failing(), { idempotent: 'no' }), TypeError);
  await assert.rejects(retry(Promise.resolve()), TypeError);
});

test('a signal ends the attempts, and does not hide an unknown outcome', async () => {
  for (const [code, expected] of [[BUSY, { name: 'AbortError' }], [LEADERSHIP_LOST, { errcode: LEADERSHIP_LOST }]]) {
    const controller = new AbortController();
    const result = retry(failing(code), { idempotent: true, signal: controller.signal });
    controller.abort();
    await assert.rejects(result, expected);
  }
});

test('a transaction is repeated until the lock is free', async (t) => {
  const { client, url } = await database(t, { timeout: 0 });
  const unlock = lock(url);
  let calls = 0;
  await retry(() => {
    if (++calls === 2) unlock();
    return client.withTransaction((tx) => tx.execute(APPEND));
  });
  assert.deepEqual([calls, await column(client)], [2, [0]]);
});

test('work that has committed is not repeated, but work that has only read is', async (t) => {
  const { client } = await database(t);
  const writes = [() => client.execute(APPEND), () => client.withTransaction((tx) => tx.execute(APPEND)), () => retry(() => client.batch([APPEND]))];
  for (const write of writes) {
    const error = await errorOf(retry(() => write().then(failing(BUSY))));
    assert.deepEqual([error.code, classify(error), error.cause.errcode], ['PARTLY_COMMITTED', 'unknown', BUSY]);
  }
  assert.deepEqual(await column(client), [0, 1, 2]);

  const once = failing(BUSY);
  assert.equal(await retry(() => column(client).then(once)), 2);
});

test('a statement of an enclosing transaction is not repeated', async (t) => {
  const { client } = await database(t);
  const once = failing(BUSY);
  await client.withTransaction((tx) => errorOf(retry(() => tx.execute(APPEND).then(once))));
  assert.deepEqual(await column(client), [0]);
});

test('a write that is in progress when the work fails is awaited', async (t) => {
  const { client, url } = await database(t);
  const unlock = lock(url);
  const once = failing(BUSY);
  const result = errorOf(retry(() => Promise.all([client.execute(APPEND), column(client).then(once)])));
  await column(client);
  await assertPending(result);
  unlock();
  assert.deepEqual([(await result).code, await column(client)], ['PARTLY_COMMITTED', [0]]);
});

test('what a failed attempt has left running cannot commit', async (t) => {
  const { client } = await database(t);
  const secondAttempt = Promise.withResolvers();
  const once = failing(BUSY);
  const transactions = [];
  await retry(async () => {
    if (transactions.length > 0) secondAttempt.resolve();
    transactions.push(client.withTransaction((tx) => secondAttempt.promise.then(() => tx.execute(APPEND))));
    transactions.at(-1).catch(() => {});
    once();
    await transactions.at(-1);
  });
  await assert.rejects(transactions[0], { code: 'ATTEMPT_FAILED' });
  assert.deepEqual(await column(client), [0]);
});

test('a script that may be partly committed is not repeated', async (t) => {
  const { client } = await database(t, { timeout: 0, setup: "ATTACH 'attached.db' AS other" });
  const unlock = lock('attached.db');
  t.after(unlock);
  await assert.rejects(client.executeMultiple(`CREATE TABLE other.u(x); ${APPEND}`), { code: 'SQLITE_BUSY' });
  await assert.rejects(retry(() => client.executeMultiple(`${APPEND}; CREATE TABLE other.u(x)`)), { code: 'PARTLY_COMMITTED' });
  assert.deepEqual(await column(client), [0]);
});

test('dqlite_fail_commit() gives each outcome of a failover', needsLibrary, async (t) => {
  const lost = { code: 'LEADERSHIP_LOST', rawCode: LEADERSHIP_LOST, message: /dqlite_fail_commit/ };
  const { client } = await database(t);
  await assert.rejects(failingCommit(client, 'not committed'), { code: 'NOT_COMMITTED', rawCode: NOT_COMMITTED, message: /dqlite_fail_commit/ });
  await assert.rejects(retry(failingCommit(client, 'unknown')), lost);
  assert.deepEqual(await column(client), []);

  await retry(failingCommit(client, 'not committed'));
  await retry(failingCommit(client, 'unknown'), { idempotent: true });
  await assert.rejects(retry(failingCommit(client, 'unknown but committed')), lost);
  assert.deepEqual(await column(client), [0, 1, 2]);
});

test('an unknown outcome from dqlite_fail_commit() is thrown even if the work hides it', needsLibrary, async (t) => {
  const { client } = await database(t);
  for (const replacement of [sqliteError(BUSY), new Error('cannot save')]) {
    const work = failingCommit(client, 'unknown but committed');
    await assert.rejects(retry(() => work().catch(() => Promise.reject(replacement))), { code: 'LEADERSHIP_LOST' });
  }
  assert.deepEqual(await column(client), [0, 1]);
});

test('dqlite_fail_commit() never reaches another request', needsLibrary, async (t) => {
  const { client } = await database(t);
  const sql = "SELECT dqlite_fail_commit('not committed')";
  await client.batch([sql]);
  await assert.rejects(client.execute(sql), /inside the transaction/);
  await client.execute(APPEND);
});
