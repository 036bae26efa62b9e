// The dialect for Kysely. Its connections are cheap objects, which take a worker only for a statement or a transaction.
'use strict';

const { toStatement } = require('./arguments.js');
const { Client } = require('./client.js');
const { invalid } = require('./errors.js');
const { setColumn } = require('./results.js');
const { Transaction } = require('./transaction.js');

/** @import * as api from './index.js' */
/** @import { Table } from './messages.js' */
/** @typedef {{ signal?: AbortSignal | undefined }} QueryOptions */

/**
 * @param {Table} table
 * @returns {api.KyselyResult<any>}
 */
function toResult([columns, , values, rowsAffected, insertId]) {
  const rows = values.map((cells) => {
    /** @type {Record<string, unknown>} */
    const row = {};
    cells.forEach((cell, index) => setColumn(row, columns[index], cell instanceof Uint8Array ? Buffer.from(cell.buffer) : cell));
    return row;
  });
  return { rows, numAffectedRows: BigInt(rowsAffected), insertId };
}

/** @param {string} name */
function quoted(name) {
  return `"${name.replaceAll('"', '""')}"`;
}

/** @implements {api.KyselyConnection} */
class Connection {
  #target;
  /** @type {Transaction | undefined} the transaction that Kysely has begun, unless that is a savepoint */
  #transaction;

  /** @param {Client | Transaction} target */
  constructor(target) {
    this.#target = target;
  }

  get #executor() {
    return this.#transaction ?? this.#target;
  }

  /**
   * @param {api.KyselyQuery} query
   * @param {QueryOptions} [options]
   */
  async executeQuery({ sql, parameters }, options) {
    return toResult(await this.#executor.query(toStatement(sql, parameters), options?.signal));
  }

  /**
   * Outside a transaction, the stream has a read transaction of its own.
   * @param {api.KyselyQuery} query
   * @param {number} chunkSize
   * @param {QueryOptions} [options]
   */
  async *streamQuery({ sql, parameters }, chunkSize, options) {
    if (!Number.isInteger(chunkSize) || chunkSize < 1) throw invalid('chunk size', 'a positive integer');

    const statement = toStatement(sql, parameters);
    const executor = this.#executor;
    const transaction = executor instanceof Client ? await executor.transaction('read', { signal: options?.signal }) : executor;
    try {
      for await (const table of transaction.stream(statement, chunkSize, options?.signal)) yield toResult(table);
    } finally {
      if (transaction !== executor) await transaction.rollback();
    }
  }

  /** @param {boolean} isReadOnly */
  async begin(isReadOnly) {
    if (this.#target instanceof Client) this.#transaction = await this.#target.transaction(isReadOnly ? 'read' : 'write');
    else await this.run('SAVEPOINT kysely_transaction');
  }

  // After a failure, the ended transaction stays, so that no later statement runs outside it.
  async commit() {
    if (this.#target instanceof Transaction) return this.run('RELEASE kysely_transaction');

    await this.#transaction?.commit();
    this.#transaction = undefined;
  }

  async rollback() {
    if (this.#target instanceof Transaction) return this.run('ROLLBACK TO kysely_transaction; RELEASE kysely_transaction');
    await this.release();
  }

  async release() {
    const transaction = this.#transaction;
    this.#transaction = undefined;
    await transaction?.rollback();
  }

  /** @param {string} sql */
  run(sql) {
    return this.#executor.executeMultiple(sql);
  }
}

/**
 * @param {Client | Transaction} target
 * @returns {api.KyselyDriver}
 */
function createDriver(target) {
  /** @param {api.KyselyConnection} connection */
  const own = (connection) => /** @type {Connection} */ (connection);
  return {
    // The client opens its connections on demand, and belongs to the caller.
    async init() {},
    async destroy() {},
    acquireConnection: async () => new Connection(target),
    releaseConnection: (connection) => own(connection).release(),
    beginTransaction: (connection, { accessMode }) => own(connection).begin(accessMode === 'read only'),
    commitTransaction: (connection) => own(connection).commit(),
    rollbackTransaction: (connection) => own(connection).rollback(),
    savepoint: (connection, name) => own(connection).run(`SAVEPOINT ${quoted(name)}`),
    rollbackToSavepoint: (connection, name) => own(connection).run(`ROLLBACK TO ${quoted(name)}`),
    releaseSavepoint: (connection, name) => own(connection).run(`RELEASE ${quoted(name)}`),
  };
}

/** @type {typeof import('./index.js').kyselyDialect} */
const kyselyDialect = (target, kysely) => {
  if (!(target instanceof Client || target instanceof Transaction)) throw invalid('argument to kyselyDialect()', 'a client or a transaction');
  if (typeof kysely?.SqliteAdapter !== 'function') throw invalid('argument to kyselyDialect()', "the module, as from import * as kysely from 'kysely'");

  return {
    createAdapter: () => Object.defineProperties(new kysely.SqliteAdapter(), {
      // Kysely would otherwise run one statement at a time. Savepoints need that restriction.
      supportsMultipleConnections: { value: target instanceof Client },
      // The migrator then reads its state under the write lock, so that several machines apply each migration once.
      supportsTransactionalDdl: { value: true },
    }),
    createDriver: () => createDriver(target),
    createIntrospector: (db) => new kysely.SqliteIntrospector(/** @type {never} */ (db)),
    createQueryCompiler: () => new kysely.SqliteQueryCompiler(),
  };
};

exports.kyselyDialect = kyselyDialect;
