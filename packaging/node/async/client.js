// The client of one database. It borrows a worker for each request or transaction.
'use strict';

const { checkOptions, signalOf, toBegin, toSignal, toSql, toStatement, toStatements, toTimeout } = require('./arguments.js');
const { CODES, DatabaseError, classify, invalid } = require('./errors.js');
const { locate } = require('./location.js');
const { Source } = require('./pool.js');
const { ResultSet, toResultSets } = require('./results.js');
const { currentAttempt } = require('./retry.js');
const { onlyReads } = require('./sql_text.js');
const { Transaction } = require('./transaction.js');

/** @import * as api from './index.js' */
/** @import { Action, Argument, Begin, Statement } from './messages.js' */

function clientClosed() {
  return new DatabaseError('the client is closed; create a new one', CODES.SQLITE_MISUSE, { code: 'CLIENT_CLOSED' });
}

/** @implements {api.Client} */
class Client {
  #source;
  #isClosed = false;
  /** The number of requests and transactions that have not ended. */
  #unfinished = 0;
  /** @type {Set<Transaction>} */
  #transactions = new Set();
  /** @type {PromiseWithResolvers<void> | undefined} */
  #drained;
  /** @type {Promise<void> | undefined} */
  #closing;
  /** True if close() no longer waits for transactions. */
  #isOverdue = false;

  /** @param {api.ClientOptions} options */
  constructor(options) {
    checkOptions(options, ['url', 'timeout', 'setup']);
    const { file, url } = locate(options.url);
    this.#source = new Source(file, { url, timeout: toTimeout(options.timeout ?? 5000), setup: toSql(options.setup ?? '', "option 'setup'") });
  }

  get closed() {
    return this.#isClosed;
  }

  get protocol() {
    return 'file';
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
    await this.#request('write', 'executeScript', toSql(sql));
  }

  /**
   * @param {readonly api.BatchStatement[]} statements
   * @param {api.TransactionMode} [mode]
   */
  async batch(statements, mode) {
    const begin = toBegin(mode);
    return toResultSets(await this.#request(begin.isReadOnly ? 'read' : 'write', 'executeBatch', [begin, toStatements(statements)]));
  }

  /** @param {readonly api.BatchStatement[]} statements */
  async migrate(statements) {
    return toResultSets(await this.#request('write', 'executeBatch', [toBegin('write', false), toStatements(statements)]));
  }

  /**
   * @param {api.TransactionMode} [mode]
   * @param {api.TransactionOptions} [options]
   */
  async transaction(mode, options = {}) {
    checkOptions(options, ['signal', 'foreignKeys']);
    const signal = toSignal(options.signal);
    const transaction = await this.#begin(toBegin(mode, options.foreignKeys), signal);
    if (!signal?.aborted && !this.#isOverdue) return transaction;

    await transaction.rollback();
    throw signal?.aborted ? signal.reason : clientClosed();
  }

  /**
   * @template Result
   * @param {(transaction: Transaction) => Result | PromiseLike<Result>} work
   * @param {api.TransactionOptions} [options]
   */
  async withTransaction(work, options) {
    if (typeof work !== 'function') throw invalid('argument to withTransaction()', 'a function');

    const transaction = await this.transaction('write', options);
    try {
      const result = await work(transaction);
      await transaction.commit();
      return result;
    } catch (error) {
      // If the rollback fails, the error of `work` may be due to rows that were never committed.
      // So the rollback's error replaces it, except for an unknown outcome.
      await transaction.rollback().catch((failure) => {
        if (classify(error) !== 'unknown') throw failure;
      });
      throw error;
    }
  }

  close() {
    this.#isClosed = true;
    this.#closing ??= this.#drainAndDisconnect().finally(() => { this.#closing = undefined; });
    return this.#closing;
  }

  [Symbol.asyncDispose]() {
    return this.close();
  }

  reconnect() {
    if (this.#closing) throw new DatabaseError('cannot reconnect: the client is still closing; await close() first', CODES.SQLITE_MISUSE);
    this.#isClosed = false;
    this.#isOverdue = false;
  }

  /** @returns {Promise<never>} */
  async sync() {
    throw new DatabaseError('sync() is not supported: the node replicates by itself; remove the call', CODES.SQLITE_MISUSE);
  }

  /**
   * Like execute(), for the other files of this folder.
   * @param {Statement} statement
   * @param {AbortSignal} [signal]
   */
  query(statement, signal) {
    return this.#request(onlyReads(statement[0]) ? 'read' : 'write', 'execute', statement, signal);
  }

  /**
   * @template {Action} Name
   * @param {'read' | 'write'} purpose
   * @param {Name} action
   * @param {Argument<Name>} argument
   * @param {AbortSignal} [signal]
   */
  async #request(purpose, action, argument, signal) {
    this.#enter();
    let lease;
    try {
      const taken = lease = await this.#source.lease(purpose, signal);
      if (purpose === 'read') return await taken.ask(action, argument);

      const send = () => taken.ask(action, argument, true);
      return await (currentAttempt()?.commit(send) ?? send());
    } finally {
      lease?.release();
      this.#leave();
    }
  }

  /**
   * @param {Begin} begin
   * @param {AbortSignal | undefined} signal
   */
  async #begin(begin, signal) {
    this.#enter();
    let lease;
    try {
      lease = await this.#source.lease(begin.isReadOnly ? 'read transaction' : 'write', signal);
      await lease.ask('begin', begin);
    } catch (error) {
      lease?.release();
      this.#leave();
      throw error;
    }

    const onEnd = () => {
      this.#transactions.delete(transaction);
      this.#leave();
    };
    const transaction = new Transaction(lease, { isReadOnly: begin.isReadOnly, signal, attempt: currentAttempt(), onEnd });
    this.#transactions.add(transaction);
    return transaction;
  }

  #enter() {
    if (this.#isClosed) throw clientClosed();
    this.#unfinished++;
  }

  #leave() {
    if (--this.#unfinished === 0) this.#drained?.resolve();
  }

  async #drainAndDisconnect() {
    if (this.#unfinished > 0) {
      const timer = setTimeout(() => {
        this.#isOverdue = true;
        for (const transaction of this.#transactions) transaction.cancel(clientClosed());
      }, this.#source.settings.timeout);

      this.#drained = Promise.withResolvers();
      await this.#drained.promise;
      clearTimeout(timer);
    }
    await this.#source.disconnect();
  }
}

/** @type {typeof import('./index.js').createClient} */
const createClient = (options) => new Client(options);

exports.Client = Client;
exports.createClient = createClient;
