// A test suite with a database for each test. The library takes only one value of the option `database` in a process.
import assert from 'node:assert/strict';
import { existsSync, mkdtempSync } from 'node:fs';
import { DatabaseSync } from 'node:sqlite';
import { test } from 'node:test';

import { load, uri } from 'sqlite-quorum';
import { createClient } from 'sqlite-quorum/async';

const loader = () => new DatabaseSync(':memory:', { allowExtension: true });
const directory = mkdtempSync('databases-');

for (const name of ['first', 'second']) {
  test(`the ${name} test has its own database in the directory that load() names`, async () => {
    load(loader(), { database: `${directory}/` });
    await using client = createClient({ url: `${directory}/${name}.db` });
    await client.execute('CREATE TABLE t(x)');
    assert.equal((await client.execute('SELECT count(*) FROM dqlite_databases WHERE name = ?', [`${name}.db`])).rows[0][0], 1);
  });

  test(`the ${name} test has its own directory through uri()`, () => {
    const own = mkdtempSync('own-');
    load(loader());
    using db = new DatabaseSync(uri(`${own}/app.db`));
    db.exec('CREATE TABLE t(x)');
    assert.ok(existsSync(`${own}/dqlite-node`));
  });
}

test('another value is refused with both remedies', () => {
  assert.throws(() => load(loader(), { database: 'other.db' }), /name their directory there with a trailing slash, or open each with uri\(\)/);
});

test('the client does not open a plain file after DQLITE_DATABASE has changed', async () => {
  process.env.DQLITE_DATABASE = 'other.db';
  await assert.rejects(createClient({ url: 'other.db' }).execute('CREATE TABLE t(x)'), /DQLITE_DATABASE is/);
  assert.ok(!existsSync('other.db'));
});
