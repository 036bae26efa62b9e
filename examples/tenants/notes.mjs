// The queries on a tenant's database.
import { retry } from 'sqlite-quorum/async';

import { RETRY } from './tenants.mjs';

/** @import { Client, Row } from 'sqlite-quorum/async' */
/** @typedef {{ id: number, key: string, text: string, created: string | null }} Note */

export const PAGE_SIZE = 100;

/**
 * @param {Row} row
 * @returns {Note}
 */
function toNote({ id, key, text, created }) {
  return { id: Number(id), key: String(key), text: String(text), created: created === null ? null : String(created) };
}

/**
 * Adds a note unless its key exists, and returns the note that has this key.
 *
 * A COMMIT that fails in a failover may have been committed. The key makes it safe to repeat, here or on another machine.
 * @param {Client} client
 * @param {string} key
 * @param {string} text
 */
export async function addNote(client, key, text) {
  const [, stored] = await retry(() => client.batch([
    { sql: "INSERT INTO note(key, text, created) VALUES(?, ?, strftime('%FT%TZ')) ON CONFLICT(key) DO NOTHING", args: [key, text] },
    { sql: 'SELECT id, key, text, created FROM note WHERE key = ?', args: [key] },
  ], 'write'), RETRY);
  return toNote(stored.rows[0]);
}

/**
 * Returns the next PAGE_SIZE notes, in commit order.
 * @param {Client} client
 * @param {number} lastId
 */
export async function notesAfter(client, lastId) {
  const sql = 'SELECT id, key, text, created FROM note WHERE id > ? ORDER BY id LIMIT ?';
  const { rows } = await retry(() => client.execute(sql, [lastId, PAGE_SIZE]), RETRY);
  return rows.map(toNote);
}
