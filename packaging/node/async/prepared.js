// A prepared statement in a worker: binds the values, and returns the rows.
'use strict';

const { parametersOf } = require('./sql_text.js');

/** @import { StatementSync } from 'node:sqlite' */
/** @import { Effects } from './effects.js' */
/** @import { SqlValue, Statement, Table } from './messages.js' */

const SMALLEST_NUMBER = BigInt(Number.MIN_SAFE_INTEGER);
const LARGEST_NUMBER = BigInt(Number.MAX_SAFE_INTEGER);

/**
 * node:sqlite binds every number as REAL, which a TEXT column would store as '1.0'.
 * @param {SqlValue} value
 */
function toBound(value) {
  return typeof value === 'number' && Number.isSafeInteger(value) ? BigInt(value) : value;
}

class Prepared {
  #statement;
  #parameters;
  #hasNames;
  /** @type {[names: string[], types: string[]] | undefined} */
  #columns;

  /**
   * @param {StatementSync} statement it returns arrays, and integers as bigints
   * @param {Effects} effects
   */
  constructor(statement, effects) {
    this.#statement = statement;
    this.#parameters = parametersOf(statement.sourceSQL);
    this.#hasNames = this.#parameters.some((name) => name !== undefined);
    this.effects = effects;
  }

  /**
   * Steps to the end, so that the error of an implicit COMMIT is not lost in a reset.
   * @param {Statement[1]} args
   */
  all(args) {
    return this.#statement.all(...this.#bind(args));
  }

  /** @param {Statement[1]} args */
  iterate(args) {
    return this.#statement.iterate(...this.#bind(args));
  }

  /**
   * Call it after the statement has run, because a change of the schema changes its columns only then.
   * @param {unknown[]} fetched
   * @returns {Table}
   */
  toTable(fetched) {
    const rows = /** @type {SqlValue[][]} */ (fetched);
    for (const row of rows) {
      for (let index = 0; index < row.length; index++) {
        const value = row[index];
        if (typeof value === 'bigint' && value >= SMALLEST_NUMBER && value <= LARGEST_NUMBER) row[index] = Number(value);
      }
    }

    if (this.#columns === undefined) {
      const columns = this.#statement.columns();
      this.#columns = [columns.map(({ name }) => name), columns.map(({ type }) => type ?? '')];
    }
    return [this.#columns[0], this.#columns[1], rows, 0, undefined];
  }

  forgetColumns() {
    this.#columns = undefined;
  }

  // Early releases of Node.js 26 leave this to the garbage collector.
  close() {
    /** @type {{ close?: () => void }} */ (this.#statement).close?.();
  }

  /**
   * Returns the arguments for node:sqlite, which would take a missing value for NULL.
   * @param {Statement[1]} args
   * @returns {any[]}
   */
  #bind(args) {
    const parameters = this.#parameters;
    const values = Array.isArray(args) ? args : parameters.map((name) => valueByName(args, name));
    if (values.length !== parameters.length) {
      throw new TypeError(`wrong number of arguments: the statement needs ${parameters.length}, but got ${values.length}`);
    }

    const bound = values.map(toBound);
    if (!this.#hasNames) return bound;
    const named = parameters.flatMap((name, index) => (name === undefined ? [] : [[name, bound[index]]]));
    return [Object.fromEntries(named), ...bound.filter((_, index) => parameters[index] === undefined)];
  }
}

/**
 * @param {Map<string, SqlValue>} args
 * @param {string | undefined} name
 */
function valueByName(args, name) {
  if (name === undefined) throw new TypeError('invalid arguments: the statement has a parameter without a name; pass an array');

  const value = args.get(args.has(name) ? name : name.slice(1));
  if (value === undefined) throw new TypeError(`missing argument: the parameter ${name} has no value`);
  return value;
}

exports.Prepared = Prepared;
