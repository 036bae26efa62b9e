// What one client does in one worker: the beginning and the end of each request and transaction.
//
// 1. A statement of a transaction runs only inside that transaction, even after SQLite has rolled it back by itself.
// 2. After a request or a transaction, the connection is outside any transaction and as `setup` has left it. Otherwise it is closed.
'use strict';

const { Connection } = require('./connection.js');
const { CODES, DatabaseError, classify, invitesRetry, partlyCommitted, transactionClosed } = require('./errors.js');

/** @import { Actions, Begin, Settings, Statement } from './messages.js' */

/** @implements {Actions} */
class Session {
  #settings;
  /** @type {Connection | undefined} */
  #connection;
  /** @type {unknown} the error with which SQLite has rolled the transaction back */
  #causeOfRollback;

  /** @param {Settings} settings */
  constructor(settings) {
    this.#settings = settings;
  }

  /** @param {Statement} statement */
  execute(statement) {
    return this.#alone((connection) => connection.run(statement, 'alone'));
  }

  /** @param {string} sql */
  executeScript(sql) {
    let isPastFirst = false;
    try {
      this.#alone((connection) => {
        const rest = connection.runFirstOf(sql);
        isPastFirst = true;
        connection.runScript(rest, 'script');
      });
    } catch (error) {
      if (!isPastFirst || !invitesRetry(error)) throw error;
      throw partlyCommitted('the script failed after its first statement, so a part of it may be committed; run it inside a transaction', error);
    }
  }

  /** @param {[Begin, Statement[]]} batch */
  executeBatch([begin, statements]) {
    this.begin(begin);
    return this.#finishing(() => {
      const tables = this.run(statements);
      this.commit();
      return tables;
    });
  }

  /** @param {Begin} begin */
  begin(begin) {
    this.#causeOfRollback = undefined;
    const connection = this.#open();
    try {
      connection.begin(begin);
    } catch (error) {
      this.rollback();
      throw error;
    }
  }

  /** @param {Statement[]} statements */
  run(statements) {
    return statements.map((statement) => this.#inside((connection) => connection.run(statement, 'transaction')));
  }

  /** @param {string} sql */
  runScript(sql) {
    this.#inside((connection) => connection.runScript(sql, 'transaction'));
  }

  /** @param {[number, Statement]} cursor */
  openCursor([id, statement]) {
    this.#inside((connection) => connection.openCursor(id, statement));
  }

  /** @param {[number, number]} cursor */
  fetch([id, count]) {
    return this.#inside((connection) => connection.fetch(id, count));
  }

  /** @param {number} id */
  closeCursor(id) {
    this.#connection?.closeCursor(id);
  }

  commit() {
    // If a deferred constraint or a reader of a plain file makes it fail, the transaction is still open.
    this.#finishing(() => this.#inside((connection) => connection.end('COMMIT')));
  }

  // A close would roll back too, but would not report that the transaction has read rows that were never committed.
  rollback() {
    const connection = this.#connection;
    try {
      if (connection?.isInTransaction) connection.end('ROLLBACK');
    } finally {
      if (!connection?.reset()) this.close();
    }
  }

  close() {
    const connection = this.#connection;
    this.#connection = undefined;
    connection?.close();
  }

  #open() {
    return this.#connection ??= new Connection(this.#settings);
  }

  /**
   * @template Result
   * @param {(connection: Connection) => Result} work
   */
  #alone(work) {
    const connection = this.#open();
    return this.#finishing(() => {
      const result = work(connection);
      if (!connection.isInTransaction) return result;
      throw new DatabaseError('a transaction was left open, and is rolled back; use transaction() or withTransaction()', CODES.SQLITE_MISUSE);
    });
  }

  /**
   * Runs the last step before the worker is released. A failed ROLLBACK replaces any error but an unknown outcome.
   * @template Result
   * @param {() => Result} work
   */
  #finishing(work) {
    let result;
    try {
      result = work();
    } catch (error) {
      try {
        this.rollback();
      } catch (failure) {
        if (classify(error) !== 'unknown') throw failure;
      }
      throw error;
    }
    this.rollback();
    return result;
  }

  /**
   * @template Result
   * @param {(connection: Connection) => Result} work
   */
  #inside(work) {
    const connection = this.#connection;
    if (!connection?.isInTransaction) throw transactionClosed(this.#causeOfRollback);

    try {
      return work(connection);
    } catch (error) {
      if (!connection.isInTransaction) this.#causeOfRollback = error;
      throw error;
    }
  }
}

exports.Session = Session;
