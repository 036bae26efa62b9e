// Loads dqlite.so into the SQLite of a driver: node:sqlite, better-sqlite3, sqlite3 or bun:sqlite. index.d.ts describes the API.
'use strict';

const { existsSync } = require('node:fs');
const { join } = require('node:path');

const { setOptions } = require('./environment.js');
const plain = require('./plain.js');
const platform = require('./platform.js');

const path = join(__dirname, 'built', platform, 'dqlite.so');

function text(value) {
  const result = String(value);
  if (result.includes('\0')) throw new TypeError(`sqlite-quorum: ${JSON.stringify(result)} contains a null byte, at which SQLite would truncate it`);
  return result;
}

function given(parameters) {
  return Object.entries(parameters).filter(([, value]) => value !== undefined && value !== null).map(([name, value]) => [name, text(value)]);
}

function load(db, options = {}) {
  if (typeof db?.loadExtension !== 'function') {
    throw new TypeError("sqlite-quorum: invalid argument to load(): expected a connection with a loadExtension method, such as new Database(':memory:')");
  }
  const isAsynchronous = typeof db.parallelize === 'function'; // the driver sqlite3
  if (plain.system) {
    plain.checkVariables(given(options));
    setOptions(given(options)); // the program may take its path from DQLITE_DATABASE
    return isAsynchronous ? Promise.resolve() : undefined;
  }

  if (!existsSync(path)) {
    throw new Error(`sqlite-quorum: ${path} is missing; install a package built for this CPU architecture and C library, and exclude it from bundling`);
  }
  setOptions(given(options));
  if (!isAsynchronous) return db.loadExtension(path);
  return new Promise((resolve, reject) => db.loadExtension(path, (error) => (error ? reject(error) : resolve())));
}

// Returns a path as SQLite expects it in a URI, in which two slashes at the beginning would name a host.
function uriPath(file) {
  if (plain.system !== 'Windows') return file.split(/\/+/).map(encodeURIComponent).join('/');

  const encoded = file.split(/[\\/]/).map(encodeURIComponent).join('/');
  if (encoded.startsWith('//')) return `//${encoded}`; // \\server\share follows an empty host
  return encoded.replace(/^([a-z])%3A\//i, '/$1:/');
}

function uri(file, parameters = {}) {
  if (typeof file !== 'string') throw new TypeError("sqlite-quorum: invalid argument to uri(): expected the path of a database file, such as '/srv/app.db'");
  const name = uriPath(text(file));
  const pairs = given({ vfs: plain.system ? undefined : 'dqlite', ...parameters });
  if (plain.system) {
    plain.checkParameters(pairs);
    plain.checkVariables();
    plain.checkNoNode(file);
  }

  // SQLite does not read URLSearchParams' "+" as a space.
  const query = pairs.map((pair) => pair.map(encodeURIComponent).join('='));
  return `file:${name}?${query.join('&')}`;
}

module.exports = { load, uri, path };
