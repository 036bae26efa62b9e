// What the types of the npm package take and refuse. It is compiled, not run.
import { DatabaseSync } from 'node:sqlite';

import { load, path, uri } from 'sqlite-quorum';

load(new DatabaseSync(':memory:'), { database: 'app.db', join: ['a', 'b'], voters: 3 });
export const names: string[] = [path, uri('app.db', { read: 'linearizable' })];
export const loaded: Promise<void> = load({ parallelize() {} });

// @ts-expect-error: a path is no connection
load('app.db');
// @ts-expect-error: there is no such way to read
uri('app.db', { read: 'quick' });
