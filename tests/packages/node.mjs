// One machine of an application: node.mjs DATABASE LISTEN JOIN. Runs each line of its input as SQL, and answers with JSON.
import { createInterface } from 'node:readline';
import { DatabaseSync } from 'node:sqlite';

import { load, uri } from 'sqlite-quorum';

const [database, listen, join] = process.argv.slice(2);
load(new DatabaseSync(':memory:', { allowExtension: true }));
const connection = new DatabaseSync(uri(database, { listen, join, timeout: '60s' }));
for await (const line of createInterface({ input: process.stdin })) {
  try {
    console.log(JSON.stringify(connection.prepare(line).all().map(Object.values)));
  } catch (error) {
    console.log(JSON.stringify(error.message));
  }
}
