// A transaction, which keeps its worker from BEGIN until its end.
'use strict';

const { signalOf, toSql, toStatement, toStatements } = require('./arguments.js');
const { transactionClosed } = require('./errors.js');
const { ResultSet, toResultSets } = require('./results.js');
const { currentAttempt } = require('./retry.js');

/** @import * as api from './index.js' */
/** @import { Action, Argument, Statement } from './messages.js' */
/** @import { Lease } from './pool.js' */
/** @import { Attempt } from './retry.js' */

/** @implements {api.Transaction} */
class Transaction {
  #lease;
  #isReadOnly;
  #signal;
  #attempt;
  #onEnd;
  #lastCursorId = 0;
  /** @type {Promise<void> | undefined} */
  #commit;
  /** @type {Promise<void> | undefined} */
  #rollback;
  /** @type {{ reason: unknown } | undefined} */
  #cancellation;
  #onAbort = () => this.cancel(this.#signal?.reason);

  /**
   * @param {Lease} lease its connection is inside the transaction
   * @param {{ isReadOnly: boolean, signal: AbortSignal | undefined, attempt: Attempt | undefined, onEnd: () => void }} context
   */
  constructor(lease, { isReadOnly, signal, attempt, onEnd }) {
    this.#lease = lease;
    this.#isReadOnly = isReadOnly;
    this.#signal = signal;
    this.#attempt = attempt;
    this.#onEnd = onEnd;
    signal?.addEventListener('abort', this.#onAbort);
  }

  get closed() {
    return this.#commit !== undefined || this.#rollback !== undefined;
  }

  /**
   * @param {api.InStatement} statement
   * @param {api.InArgs} [args]
   */
  async execute(statement, args) {
    return new ResultSet(await this.query(toStatement(statement, args), signalOf(statement)));
  }

  /** @param {string} sql */
  async executeMultiple(sql) {
    await this.#ask('runScript', toSql(sql));
  }

  /** @param {readonly api.BatchStatement[]} statements */
  async batch(statements) {
    return toResultSets(await this.#ask('run', toStatements(statements)));
  }

  /**
   * Drizzle's migrator calls it if it is given a transaction in place of a client.
   * @param {readonly api.BatchStatement[]} statements
   */
  migrate(statements) {
    return this.batch(statements);
  }

  // A second call has the outcome of the first, because any other answer could be false.
  async commit() {
    if (this.#commit === undefined) {
      this.#checkOpen();
      this.#commit = this.#end(this.#sendCommit());
    }
    await this.#commit;
  }

  // ORMs call it after a failed commit, whose error it must not replace.
  async rollback() {
    if (this.#commit) return this.#commit.catch(() => {});

    this.#rollback ??= this.#end(this.#sendRollback());
    await this.#rollback;
  }

  close() {
    this.rollback().catch(() => {});
  }

  [Symbol.asyncDispose]() {
    return this.rollback();
  }

  // The following methods are for the other files of this folder.

  /**
   * @param {Statement} statement
   * @param {AbortSignal} [signal]
   */
  async query(statement, signal) {
    signal?.throwIfAborted();
    const [table] = await this.#ask('run', [statement]);
    return table;
  }

  /**
   * Yields tables of at most `count` rows. The worker reads each when it is asked for.
   * @param {Statement} statement
   * @param {number} count
   * @param {AbortSignal} [signal]
   */
  async *stream(statement, count, signal) {
    const id = ++this.#lastCursorId;
    await this.#ask('openCursor', [id, statement]);
    try {
      for (let hasMore = true; hasMore;) {
        signal?.throwIfAborted();
        const table = await this.#ask('fetch', [id, count]);
        hasMore = table[2].length === count;
        yield table;
      }
    } finally {
      if (!this.closed) await this.#lease.ask('closeCursor', id);
    }
  }

  /**
   * Rolls back, unless the commit has begun. Later calls fail with `reason`.
   * @param {unknown} reason
   */
  cancel(reason) {
    if (this.closed) return;
    this.#cancellation = { reason };
    this.close();
  }

  #checkOpen() {
    if (this.#cancellation) throw this.#cancellation.reason;
    if (this.closed) throw transactionClosed();
  }

  /**
   * @template {Action} Name
   * @param {Name} action
   * @param {Argument<Name>} argument
   */
  #ask(action, argument) {
    this.#checkOpen();

    // A retry() inside the transaction cannot undo this statement, so a repetition would apply it twice.
    const attempt = currentAttempt();
    if (attempt && attempt !== this.#attempt && !this.#isReadOnly) attempt.hasCommitted = true;
    return this.#lease.ask(action, argument);
  }

  async #sendCommit() {
    if (this.#isReadOnly) return this.#lease.ask('commit', undefined);

    let isSent = false;
    const send = () => {
      isSent = true;
      return this.#lease.ask('commit', undefined, true);
    };
    const attempt = currentAttempt() ?? this.#attempt;
    try {
      await (attempt ? attempt.commit(send) : send());
    } finally {
      if (!isSent) await this.#sendRollback();
    }
  }

  #sendRollback() {
    return this.#lease.ask('rollback', undefined);
  }

  /** @param {Promise<void>} lastRequest */
  async #end(lastRequest) {
    this.#signal?.removeEventListener('abort', this.#onAbort);
    try {
      await lastRequest;
    } finally {
      this.#lease.release();
      this.#onEnd();
    }
  }
}

exports.Transaction = Transaction;
