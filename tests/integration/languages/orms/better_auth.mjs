// Creates the tables of Better Auth through the manual's recipe for Kysely, and signs a user up and in.

import { betterAuth } from 'better-auth'
import { getMigrations } from 'better-auth/db/migration'
import { db } from './db.mjs'

const options = {
  database: { db, type: 'sqlite', transaction: true },
  baseURL: 'http://127.0.0.1',
  secret: crypto.randomUUID(),
  emailAndPassword: { enabled: true },
  telemetry: { enabled: false },
}
const { runMigrations } = await getMigrations(options)
await runMigrations()

const { api } = betterAuth(options)
const body = { name: 'Ada', email: 'ada@example.com', password: 'a long password' }
await api.signUpEmail({ body })
const { user } = await api.signInEmail({ body })
console.log(user.name)
