// Passes options to dqlite.so, which reads them from the C library's environment when it is loaded.
'use strict';

const fs = require('node:fs');
const { isMainThread } = require('node:worker_threads');

// The library keeps the first DQLITE_DATABASE until the process ends, because a path must not be replicated at one time and plain at another.
const OTHER_DATABASES = '; for several databases, as in tests, name their directory there with a trailing slash, or open each with uri()';

function isLoaded() {
  return fs.existsSync('/proc/self/maps') && fs.readFileSync('/proc/self/maps', 'utf8').includes('/dqlite.so');
}

// Bun keeps process.env to itself, with what it has read from .env files.
function exportFromBun() {
  const variables = Object.entries(process.env).filter(([name]) => name.startsWith('DQLITE_'));
  if (variables.length === 0) return;
  const libc = require('bun:ffi').dlopen('libc.so.6', { setenv: { args: ['ptr', 'ptr', 'int'], returns: 'int' } });
  for (const [name, value] of variables) libc.symbols.setenv(Buffer.from(`${name}\0`), Buffer.from(`${value}\0`), 1);
  libc.close();
}

/** Sets DQLITE_LISTEN for ['listen', value]. Throws if the library might not see the variable, because it would then not replicate. */
function setOptions(options) {
  const isInTime = isMainThread && !isLoaded();
  for (const [name, value] of options) {
    const variable = `DQLITE_${name.toUpperCase()}`;
    if (process.env[variable] === value) continue;
    if (!isInTime) {
      throw new Error(`sqlite-quorum: cannot set the option '${name}' here; pass it to the first load() call in the process, ` +
        `on the main thread${name === 'database' ? OTHER_DATABASES : ''}`);
    }
    process.env[variable] = value;
  }
  if (isInTime && process.versions.bun && process.platform === 'linux') exportFromBun();
}

module.exports = { setOptions };
