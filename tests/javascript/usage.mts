// What the declarations of sqlite-quorum/async accept and refuse. It is compiled, not run.
import type { Client as LibsqlClient } from '@libsql/client';
import { drizzle } from 'drizzle-orm/libsql/http';
import * as kysely from 'kysely';
import { uri } from 'sqlite-quorum';
import { DatabaseError, classify, createClient, kyselyDialect, retry } from 'sqlite-quorum/async';
import type { ErrorClass, Value } from 'sqlite-quorum/async';

await using client = createClient({ url: uri('app.db'), timeout: 1000, setup: 'PRAGMA cache_size = 100' });

const { rows, lastInsertRowid } = await client.execute('SELECT ?, ?, ?, ?', [1n, new Date(), Buffer.from('a'), null]);
export const values: Value[] = [rows[0][0], rows[0].name, lastInsertRowid ?? null];
await client.execute({ sql: 'SELECT :a', args: { a: true }, signal: AbortSignal.timeout(1) });
await client.batch(['SELECT 1', ['SELECT ?', [1]], { sql: 'SELECT 2' }], 'read');

export const count: number = await retry(
  () => client.withTransaction(async (tx) => (await tx.execute('DELETE FROM t')).rowsAffected, { foreignKeys: false }),
  { idempotent: true },
);

export function describe(error: unknown): [ErrorClass | undefined, string, number] | undefined {
  return error instanceof DatabaseError ? [classify(error), error.code, error.rawCode] : undefined;
}

export const forPrisma: LibsqlClient = client;
drizzle({ client });
// Drizzle's types ask for a whole client, although its migrator needs only the methods of a transaction.
await client.withTransaction((tx) => drizzle({ client: tx as unknown as typeof client }));
// @ts-expect-error: Drizzle's types are in effect
drizzle({ client: { execute: client.execute } });

const db = new kysely.Kysely<{ note: { text: string } }>({ dialect: kyselyDialect(client, kysely) });
export const notes: { text: string }[] = await db.selectFrom('note').selectAll().execute();
await client.withTransaction((tx): kysely.Dialect => kyselyDialect(tx, kysely));

// @ts-expect-error: the URL is required
createClient({ timeout: 1 });
// @ts-expect-error: undefined is no value
await client.execute('SELECT ?', [undefined]);
// @ts-expect-error: there is no such mode
await client.transaction('exclusive');
// @ts-expect-error: the dialect needs the module
kyselyDialect(client, kysely.Kysely);
// @ts-expect-error: a promise cannot be repeated
await retry(client.execute('SELECT 1'));
