// Starts the application, and stops it on SIGTERM or SIGINT. Every machine runs this same program.
import { once } from 'node:events';
import { mkdirSync } from 'node:fs';
import { createServer } from 'node:http';
import { parseArgs } from 'node:util';

import { Changes } from './changes.mjs';
import { respond } from './routes.mjs';
import { Tenants } from './tenants.mjs';

// Longer than a request's retries, so that only slow HTTP clients are disconnected.
const STOP_TIMEOUT_MS = 25_000;

function parseOptions() {
  try {
    const { values } = parseArgs({
      options: {
        directory: { type: 'string', default: 'data' },
        host: { type: 'string', default: '127.0.0.1' },
        port: { type: 'string', default: '8080' },
      },
    });
    const port = Number(values.port);
    if (!Number.isInteger(port) || port < 1 || port > 65535) throw new Error(`invalid port '${values.port}'; use 1 to 65535`);
    if (!values.directory || !values.host) throw new Error('--directory and --host must not be empty');
    return { ...values, port };
  } catch (error) {
    console.error(`${error}\nusage: node server.mjs [--directory DIR] [--host ADDRESS] [--port PORT]`);
    process.exit(2);
  }
}

const { directory, host, port } = parseOptions();
mkdirSync(directory, { recursive: true });

console.log('waiting for the cluster');
const tenants = await Tenants.open(directory);
const changes = await Changes.start(tenants.catalog);
const stopping = new AbortController();

/** @type {Set<Promise<void>>} */
const responding = new Set();
const server = createServer((request, response) => {
  const done = respond({ tenants, changes, stopping: stopping.signal }, request, response).finally(() => responding.delete(done));
  responding.add(done);
});
await once(server.listen(port, host), 'listening');

for (const signal of ['SIGTERM', 'SIGINT']) process.once(signal, () => stopping.abort());
console.log(`listening on ${host}:${port}`);
await once(stopping.signal, 'abort');

setTimeout(() => server.closeAllConnections(), STOP_TIMEOUT_MS).unref();
await once(server.close(), 'close');
await Promise.all(responding); // a request continues after its HTTP client has disconnected
await changes.stop();
await tenants.close();
console.log('stopped');
