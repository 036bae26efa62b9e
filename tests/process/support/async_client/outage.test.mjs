// A node without a majority. MEMBER is the URI of the only member that is left of three.
import assert from 'node:assert/strict';
import { test } from 'node:test';

import { classify } from 'sqlite-quorum/async';

import { column, connect, database, errorOf } from './fixture.mjs';

test("requests fail with the manual's errors, while another node's database works", async (t) => {
  const client = connect(t, process.env.MEMBER, { timeout: 100 });
  const failures = Promise.all([client.execute('SELECT x FROM t'), client.withTransaction(() => {})].map(errorOf));
  assert.deepEqual(await column((await database(t)).client), []);

  for (const error of await failures) {
    assert.equal(error.rawCode, { NO_QUORUM: 10245, READ_UNCONFIRMED: 11530 }[error.code], error);
    assert.equal(classify(error), 'retry');
    assert.match(error.message, /majority|leader/);
  }
});
