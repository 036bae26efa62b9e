// The schemas, and the function that applies them. `PRAGMA user_version` counts the migrations that a database has.
// Append to these lists, and never edit an entry. During a deployment, the previous version of the program uses the new schema.

/** @import { Client, Transaction } from 'sqlite-quorum/async' */

export const CATALOG_MIGRATIONS = [
  'CREATE TABLE tenant(name TEXT PRIMARY KEY) STRICT',
];

export const TENANT_MIGRATIONS = [
  // With AUTOINCREMENT, IDs rise in commit order even after a DELETE, so a subscriber can resume after an ID.
  'CREATE TABLE note(id INTEGER PRIMARY KEY AUTOINCREMENT, key TEXT NOT NULL UNIQUE, text TEXT NOT NULL) STRICT',
  'ALTER TABLE note ADD COLUMN created TEXT',
];

/** @param {Client | Transaction} database */
async function schemaVersion(database) {
  const { rows } = await database.execute('SELECT user_version FROM pragma_user_version');
  return Number(rows[0].user_version);
}

/**
 * Applies the missing migrations in one transaction. It is idempotent, and all machines may call it at once.
 * @param {Client} client
 * @param {string[]} migrations
 */
export async function migrate(client, migrations) {
  // The schema is usually current, and a read does not take the write lock.
  if (await schemaVersion(client) >= migrations.length) return;

  await client.withTransaction(async (transaction) => {
    // Another machine may have migrated while this one waited for the write lock.
    const missing = migrations.slice(await schemaVersion(transaction));
    if (missing.length === 0) return;

    for (const sql of missing) await transaction.executeMultiple(sql);
    await transaction.executeMultiple(`PRAGMA user_version = ${migrations.length}`);
  });
}
