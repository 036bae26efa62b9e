// The queries of server.mjs in Prisma. db.mjs is the recipe of the manual.

import { db } from './db.mjs'

export const transaction = (work) => db.$transaction(work)
export const insert = (text, tx = db) => tx.note.create({ data: { text } })
export const texts = async (tx = db) => (await tx.note.findMany({ orderBy: { id: 'asc' } })).map((row) => row.text)
export const failCommit = (how, tx) => tx.$queryRaw`SELECT dqlite_fail_commit(${how})`
export const messageOf = (error) => error.meta?.driverAdapterError?.cause.originalMessage ?? error.message
