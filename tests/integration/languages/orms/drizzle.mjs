// The queries of server.mjs in Drizzle. db.mjs is the recipe of the manual.

import { sql } from 'drizzle-orm'
import { integer, sqliteTable, text } from 'drizzle-orm/sqlite-core'
import { db } from './db.mjs'

const note = sqliteTable('note', { id: integer().primaryKey(), text: text().notNull() })

export const transaction = (work) => db.transaction(work)
export const insert = (text, tx = db) => tx.insert(note).values({ text }).returning()
export const texts = async (tx = db) => (await tx.select().from(note).orderBy(note.id)).map((row) => row.text)
export const failCommit = (how, tx) => tx.run(sql`SELECT dqlite_fail_commit(${how})`)
export const messageOf = (error) => (error.cause ?? error).message
