// Turns a worker's table into the result that libSQL's client would return.
'use strict';

/** @import * as api from './index.js' */
/** @import { SqlValue, Table } from './messages.js' */

/**
 * Adds an ordinary property. An assignment to __proto__ would replace the prototype instead.
 * @param {Record<string, unknown>} row
 * @param {string} name
 * @param {unknown} value
 */
function setColumn(row, name, value) {
  if (name === '__proto__') Object.defineProperty(row, name, { value, enumerable: true, writable: true, configurable: true });
  else row[name] = value;
}

/**
 * Returns the name of each column, or undefined if the name is taken. Drizzle reads a row as an array, so `length` and positions come first.
 * @param {string[]} columns
 */
function usableNames(columns) {
  return columns.map((name, index) => {
    const isPosition = /^(0|[1-9]\d*)$/.test(name) && Number(name) < columns.length && Number(name) !== index;
    return name === 'length' || isPosition || columns.indexOf(name) < index ? undefined : name;
  });
}

/**
 * A row is a plain object, because assertions and frameworks refuse or tell apart one with another prototype.
 * @param {(string | undefined)[]} names
 * @param {SqlValue[]} values
 */
function toRow(names, values) {
  /** @type {Record<string, unknown>} */
  const row = {};
  for (let index = 0; index < values.length; index++) {
    const stored = values[index];
    const value = stored instanceof Uint8Array ? stored.buffer : stored; // each blob has its own buffer
    const name = names[index];
    if (name !== undefined) setColumn(row, name, value);
    Object.defineProperty(row, index, { value });
  }
  return /** @type {api.Row} */ (Object.defineProperty(row, 'length', { value: values.length }));
}

/** @implements {api.ResultSet} */
class ResultSet {
  /** @param {Table} table */
  constructor([columns, columnTypes, rows, rowsAffected, lastInsertRowid]) {
    const names = usableNames(columns);
    this.columns = columns;
    this.columnTypes = columnTypes;
    this.rows = rows.map((values) => toRow(names, values));
    this.rowsAffected = rowsAffected;
    this.lastInsertRowid = lastInsertRowid;
  }

  toJSON() {
    /** @param {api.Value} value */
    const toJson = (value) => {
      if (value instanceof ArrayBuffer) return Buffer.from(value).toString('base64');
      return typeof value === 'bigint' ? String(value) : value;
    };
    return { ...this, rows: this.rows.map((row) => Array.from(row, toJson)), lastInsertRowid: toJson(this.lastInsertRowid ?? null) };
  }
}

/** @param {Table[]} tables */
function toResultSets(tables) {
  return tables.map((table) => new ResultSet(table));
}

exports.ResultSet = ResultSet;
exports.setColumn = setColumn;
exports.toResultSets = toResultSets;
