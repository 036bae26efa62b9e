// The queries of server.mjs in Kysely. db.mjs is the recipe of the manual.

import { sql } from 'kysely'
import { db } from './db.mjs'

export const transaction = (work) => db.transaction().execute(work)
export const insert = (text, tx = db) => tx.insertInto('note').values({ text }).returning('id').executeTakeFirstOrThrow()
export const texts = async (tx = db) => (await tx.selectFrom('note').select('text').orderBy('id').execute()).map((row) => row.text)
export const failCommit = (how, tx) => sql`SELECT dqlite_fail_commit(${how})`.execute(tx)
export const messageOf = (error) => error.message
