// The module's behavior on macOS and Windows, where the library does not run and a database is a plain file.
// A database that was meant to be replicated, archived or restored is refused there. packaging/python/sqlite_quorum/_plain.py has the same rules.
'use strict';

const { existsSync, realpathSync, statSync } = require('node:fs');
const { homedir } = require('node:os');
const { basename, dirname, join, resolve } = require('node:path');

/** @type {Partial<Record<NodeJS.Platform, string>>} */
const SYSTEMS = { darwin: 'macOS', win32: 'Windows' };

/** The name of this system if it opens plain files. On all others, a missing library is an error. */
const system = SYSTEMS[process.platform];

const REFUSED = ['listen', 'advertise', 'join', 'role', 'archive', 'restore', 'restore_from'];
const HAVE_OFF = ['archive', 'restore_from'];
const OFF = ['off', 'none', 'no', 'false', '0'];

/**
 * The library ignores or refuses blanks and quotes around a setting.
 * @param {string} text
 */
function trimmed(text) {
  return text.replace(/^[\s\u200b"']+|[\s\u200b"']+$/g, '');
}

/** @type {(name: string, value: string, what: string) => void} */
function checkSetting(name, value, what) {
  const isOff = HAVE_OFF.includes(name) && OFF.includes(trimmed(value).toLowerCase());
  if (!REFUSED.includes(name) || isOff) return;
  throw new Error(`sqlite-quorum: cannot use ${what} on ${system}: replication and archives need Linux; ` +
    'remove the setting to open a plain file, or run the program on Linux');
}

/**
 * The file, and some of its directories, may not exist yet.
 * @type {(path: string) => string}
 */
function withoutLinks(path) {
  if (existsSync(path)) return realpathSync(path);
  if (dirname(path) === path) return path;
  return join(withoutLinks(dirname(path)), basename(path));
}

/**
 * Returns the nearest dqlite-node in or above the path, if any.
 * @type {(path: string) => string | undefined}
 */
function nearestNode(path) {
  const node = join(path, 'dqlite-node');
  if (existsSync(node)) return node;
  return dirname(path) === path ? undefined : nearestNode(dirname(path));
}

/**
 * Returns the dqlite-node to which the file or directory belongs, if any.
 * @param {string} database
 */
function nodeOf(database) {
  const path = withoutLinks(resolve(database));
  const node = nearestNode(path);
  if (node === undefined) return undefined;

  const isDirectory = existsSync(path) && statSync(path).isDirectory();
  const isInNodeDirectory = dirname(node) === (isDirectory ? path : dirname(path));
  const hasSubdirectories = ['subdirectories', 'subdirectories.copy'].some((marker) => existsSync(join(node, marker)));
  return isInNodeDirectory || hasSubdirectories ? node : undefined;
}

/**
 * Throws if the file or directory belongs to a node, for example to one in a container that shares the directory.
 * @param {string} database
 */
function checkNoNode(database) {
  const node = nodeOf(database);
  if (node === undefined) return;

  throw new Error(`sqlite-quorum: cannot open ${database} on ${system}: it belongs to the node in ${node}, and replication needs Linux; ` +
    'open a backup in another directory');
}

/** @type {(name: string, padded: string, what: string) => void} */
function checkVariable(name, padded, what) {
  const value = trimmed(padded);
  if (value === '') return; // counts as unset
  checkSetting(name, value, what);
  if (name === 'database') checkNoNode(value.replace(/^~(?=\/|$)/, homedir));
}

/**
 * Throws if a URI parameter, given as [name, value], needs the library.
 * @param {[string, string][]} parameters
 */
function checkParameters(parameters) {
  for (const [name, value] of parameters) checkSetting(name.toLowerCase(), value, `the parameter '${name}'`);
}

/**
 * Throws if a variable, or an option that load() turns into one, needs the library or names the database of a node.
 * @param {[string, string][]} options
 */
function checkVariables(options = []) {
  for (const [name, value] of options) checkVariable(name.toLowerCase(), value, `the option '${name}'`);
  for (const [variable, value = ''] of Object.entries(process.env)) {
    const name = /^(?:export\s+)?dqlite_(.*)/.exec(trimmed(variable).toLowerCase())?.[1];
    if (name !== undefined) checkVariable(name, value, `the variable ${variable}`);
  }
}

module.exports = { system, checkNoNode, checkParameters, checkVariables, nodeOf };
