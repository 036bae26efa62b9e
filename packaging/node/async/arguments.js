// Checks what the application passes to the client, and copies it, so that a request cannot change while it waits.
'use strict';

const { isAnyArrayBuffer, isDate } = require('node:util/types');

const { invalid } = require('./errors.js');

/** @import { Begin, SqlValue, Statement } from './messages.js' */

const LONGEST_TIMEOUT_MS = 2 ** 31 - 1; // for timers and for SQLite

/**
 * @param {unknown} value
 * @param {string | number} parameter
 * @returns {SqlValue}
 */
function toSqlValue(value, parameter) {
  if (typeof value === 'string' || value === null) return value;
  if (typeof value === 'boolean') return Number(value);
  if (typeof value === 'number' && !Number.isNaN(value)) return value;
  if (typeof value === 'bigint' && BigInt.asIntN(64, value) === value) return value;
  if (isDate(value) && !Number.isNaN(value.getTime())) return value.getTime();
  // A message would otherwise carry the whole buffer of which a view shows a part.
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength).slice();
  if (isAnyArrayBuffer(value)) return new Uint8Array(value).slice();

  if (typeof value === 'number' || typeof value === 'bigint' || isDate(value)) {
    throw new RangeError(`invalid value for parameter ${parameter}: SQLite cannot store ${value}`);
  }
  throw invalid(`value for parameter ${parameter}`, `null, a string, a number, a bigint, a boolean, a Date or bytes, but got ${typeof value}`);
}

/**
 * @param {unknown} sql
 * @param {string} [what]
 */
function toSql(sql, what = 'SQL') {
  if (typeof sql !== 'string') throw invalid(what, 'a string');
  if (sql.includes('\0')) throw invalid(what, 'no null byte, at which SQLite would truncate it');
  return sql;
}

/**
 * @param {unknown} args
 * @returns {Statement[1]}
 */
function toArguments(args = []) {
  if (Array.isArray(args)) return Array.from(args, (value, index) => toSqlValue(value, index + 1));
  if (Object.prototype.toString.call(args) !== '[object Object]') throw invalid('arguments', 'an array, or an object with named values');
  return new Map(Object.entries(/** @type {object} */ (args)).map(([name, value]) => [name, toSqlValue(value, `'${name}'`)]));
}

/**
 * @param {any} statement
 * @param {unknown} [args]
 * @returns {Statement}
 */
function toStatement(statement, args) {
  if (typeof statement === 'string') return [toSql(statement), toArguments(args)];
  if (typeof statement?.sql !== 'string') throw invalid('statement', 'a string, or an object with sql and args');
  if (args !== undefined && statement.args !== undefined) throw invalid('arguments', 'them either in the statement or after it');
  return [toSql(statement.sql), toArguments(statement.args ?? args)];
}

/** @param {unknown} statements */
function toStatements(statements) {
  if (!Array.isArray(statements)) throw invalid('statements', 'an array');
  return Array.from(statements, (each) => (Array.isArray(each) ? toStatement(each[0], each[1]) : toStatement(each)));
}

/**
 * @param {unknown} mode
 * @param {unknown} foreignKeys
 * @returns {Begin}
 */
function toBegin(mode = 'write', foreignKeys = true) {
  if (mode !== 'write' && mode !== 'read' && mode !== 'deferred') throw invalid('transaction mode', "'write', 'read' or 'deferred'");
  return { isReadOnly: mode === 'read', foreignKeys: toBoolean(foreignKeys, 'foreignKeys') };
}

/**
 * @param {unknown} value
 * @param {string} name
 */
function toBoolean(value, name) {
  if (typeof value !== 'boolean') throw invalid(`option '${name}'`, 'true or false');
  return value;
}

/** @param {unknown} signal */
function toSignal(signal) {
  if (signal === undefined || signal instanceof AbortSignal) return signal;
  throw invalid("option 'signal'", 'an AbortSignal');
}

/**
 * Returns the signal of a statement, if it has one.
 * @param {any} statement
 */
function signalOf(statement) {
  return toSignal(statement?.signal);
}

/** @param {unknown} timeout */
function toTimeout(timeout) {
  if (typeof timeout !== 'number' || !(timeout >= 0)) throw invalid("option 'timeout'", 'a number of milliseconds, 0 or more');
  return Math.min(Math.ceil(timeout), LONGEST_TIMEOUT_MS);
}

/**
 * Throws unless `options` is an object with only the given names. A misspelled option would otherwise be ignored.
 * @param {unknown} options
 * @param {string[]} names
 */
function checkOptions(options, names) {
  if (typeof options !== 'object' || options === null) throw invalid('options', `an object with ${names.join(', ')}`);

  const unknown = Object.keys(options).find((name) => !names.includes(name));
  if (unknown !== undefined) throw invalid(`option '${unknown}'`, `one of ${names.join(', ')}`);
}

exports.checkOptions = checkOptions;
exports.signalOf = signalOf;
exports.toBegin = toBegin;
exports.toBoolean = toBoolean;
exports.toSignal = toSignal;
exports.toSql = toSql;
exports.toStatement = toStatement;
exports.toStatements = toStatements;
exports.toTimeout = toTimeout;
