// One SQLite connection in a worker, with its prepared statements. Its methods throw the client's errors.
'use strict';

const { constants } = require('node:sqlite');

const { nodeOf } = require('../plain.js');
const { Effects } = require('./effects.js');
const { CODES, DatabaseError } = require('./errors.js');
const { Explainer, openExplained } = require('./explainer.js');
const { Prepared } = require('./prepared.js');
const { onlyReads, skipBlanks } = require('./sql_text.js');

/** @import { Scope } from './effects.js' */
/** @import { Begin, Settings, Statement } from './messages.js' */

const CACHED_STATEMENTS = 100;

class Connection {
  #db;
  #explainer;
  #counters;
  /** @type {Map<string, { prepared: Prepared, mayWrite: boolean }>} the most recently used one is last */
  #cache = new Map();
  /** @type {Map<number, { prepared: Prepared, rows: NodeJS.Iterator<unknown> }>} */
  #cursors = new Map();
  /** @type {Effects | undefined} set while the application's SQL is prepared */
  #effects;
  /** @type {Prepared | undefined} set while a statement of the cache runs */
  #running;
  /** True if the connection is no longer as `setup` has left it. */
  #isChanged = false;
  #hasForeignKeys = true;
  #isQueryOnlyBySetup = false;
  #isQueryOnlyForTransaction = false;

  /** @param {Settings} settings */
  constructor({ url, timeout, setup }) {
    this.#db = openExplained(url, { timeout, readBigInts: true, returnArrays: true, allowBareNamedParameters: false });
    try {
      if (!/[?&]vfs=/.test(url)) this.#checkNotBesideNode();
      this.#db.setAuthorizer((...request) => {
        this.#effects?.add(...request);
        this.#running?.forgetColumns(); // SQLite prepares it again, because the schema has changed
        return constants.SQLITE_OK;
      });
      this.#explainer = new Explainer(this.#db);
      this.#counters = this.#db.prepare('SELECT total_changes(), changes(), last_insert_rowid()');
      if (setup !== '') this.#setUp(setup);
    } catch (error) {
      this.#db.close();
      throw error;
    }
  }

  get isInTransaction() {
    return this.#db.isTransaction;
  }

  /**
   * @param {Statement} statement
   * @param {Scope} scope
   */
  run([sql, args], scope) {
    return this.#explainer.around(() => {
      const entry = this.#cache.get(sql) ?? { prepared: this.#prepareSingle(sql, scope), mayWrite: !onlyReads(sql) };
      const { prepared, mayWrite } = entry;
      this.#running = prepared;
      try {
        return mayWrite ? this.#runWrite(prepared, args) : prepared.toTable(prepared.all(args));
      } finally {
        this.#running = undefined;
        if (prepared.effects.mustBePreparedAgain) prepared.close();
        else this.#remember(sql, entry);
      }
    });
  }

  /**
   * Runs the first statement of a script, and returns the rest.
   * @param {string} script
   */
  runFirstOf(script) {
    const sql = skipBlanks(script);
    if (sql === '') return '';

    return this.#explainer.around(() => {
      const statement = this.#watch('script', () => this.#db.prepare(sql));
      statement.all();
      return sql.slice(statement.sourceSQL.length);
    });
  }

  /**
   * @param {string} sql
   * @param {Scope} scope
   */
  runScript(sql, scope) {
    this.#explainer.around(() => this.#watch(scope, () => this.#db.exec(sql)));
  }

  /** @param {Begin} begin */
  begin({ isReadOnly, foreignKeys }) {
    if (!foreignKeys) {
      this.#isChanged = true;
      this.#hasForeignKeys = false;
      this.#exec('PRAGMA foreign_keys = OFF');
    }
    if (isReadOnly && !this.#isQueryOnlyBySetup) {
      this.#isQueryOnlyForTransaction = true;
      this.#exec('PRAGMA query_only = ON');
    }
    this.#exec(isReadOnly ? 'BEGIN' : 'BEGIN IMMEDIATE');
  }

  /** @param {'COMMIT' | 'ROLLBACK'} command */
  end(command) {
    this.#closeCursors();
    this.#exec(command);
  }

  /** Undoes what begin() has set. Returns true if the connection may serve the next request. */
  reset() {
    if (this.#isChanged || this.#explainer.isDropped || this.isInTransaction) return false;

    try {
      this.#closeCursors();
      if (this.#isQueryOnlyForTransaction) this.#db.exec('PRAGMA query_only = OFF');
      this.#isQueryOnlyForTransaction = false;
      return true;
    } catch {
      return false; // the error must not replace the outcome of the request
    }
  }

  /**
   * @param {number} id
   * @param {Statement} statement
   */
  openCursor(id, [sql, args]) {
    this.#explainer.around(() => {
      const prepared = this.#prepareSingle(sql, 'transaction');
      this.#cursors.set(id, { prepared, rows: prepared.iterate(args) });
    });
  }

  /**
   * @param {number} id
   * @param {number} count
   */
  fetch(id, count) {
    const cursor = this.#cursors.get(id);
    if (cursor === undefined) throw new DatabaseError('the stream has ended', CODES.SQLITE_MISUSE);

    return this.#explainer.around(() => {
      const rows = [];
      while (rows.length < count) {
        const { done, value } = cursor.rows.next();
        if (done) break;
        rows.push(value);
      }
      return cursor.prepared.toTable(rows);
    });
  }

  /** @param {number} id */
  closeCursor(id) {
    const cursor = this.#cursors.get(id);
    this.#cursors.delete(id);
    cursor?.rows.return?.();
    cursor?.prepared.close();
  }

  close() {
    this.#db.close();
  }

  // The plain file of a replicated database lacks the commits since its last checkpoint. DQLITE_DATABASE may have selected the path.
  #checkNotBesideNode() {
    const path = this.#db.location();
    const isReplicated = this.#db.prepare('PRAGMA dqlite_read').get() !== undefined;
    if (isReplicated || path === null || nodeOf(path) === undefined) return;

    throw new DatabaseError(`cannot open ${path} as a plain file: it is in the directory of a node, so its data may be out of date; ` +
      "use uri(), or a 'file:' URL with vfs=unix for a file that is not replicated", CODES.SQLITE_CANTOPEN);
  }

  /** @param {string} setup */
  #setUp(setup) {
    this.runScript(setup, 'setup');
    if (this.isInTransaction) throw new DatabaseError('the option setup leaves a transaction open; end it with COMMIT', CODES.SQLITE_MISUSE);

    this.#isChanged = false;
    [this.#hasForeignKeys, this.#isQueryOnlyBySetup] = ['foreign_keys', 'query_only'].map((name) => {
      const row = this.#explainer.around(() => this.#db.prepare(`PRAGMA ${name}`).get());
      return row?.[0] === 1n;
    });
  }

  /** @param {string} sql */
  #exec(sql) {
    this.#explainer.around(() => this.#db.exec(sql));
  }

  #closeCursors() {
    for (const id of this.#cursors.keys()) this.closeCursor(id);
  }

  /**
   * Calls `prepare` while the authorizer checks the application's SQL.
   * @template Result
   * @param {Scope} scope
   * @param {(effects: Effects) => Result} prepare
   */
  #watch(scope, prepare) {
    const effects = this.#effects = new Effects(scope, this.#hasForeignKeys);
    try {
      return prepare(effects);
    } finally {
      this.#effects = undefined;
      this.#isChanged ||= effects.changesConnection;
    }
  }

  /**
   * @param {string} sql
   * @param {Scope} scope
   */
  #prepareSingle(sql, scope) {
    return this.#watch(scope, (effects) => {
      const statement = this.#db.prepare(sql);
      const prepared = new Prepared(statement, effects);
      if (skipBlanks(sql.slice(statement.sourceSQL.length)) === '') return prepared;

      prepared.close();
      throw new TypeError('invalid SQL: expected one statement; use executeMultiple() or batch() for several');
    });
  }

  /**
   * @param {string} sql
   * @param {{ prepared: Prepared, mayWrite: boolean }} entry
   */
  #remember(sql, entry) {
    this.#cache.delete(sql);
    this.#cache.set(sql, entry);
    if (this.#cache.size <= CACHED_STATEMENTS) return;

    const [[oldest, { prepared }]] = this.#cache;
    this.#cache.delete(oldest);
    prepared.close();
  }

  /**
   * SQLite's counters keep the values of earlier requests, so they count only if this statement has changed them.
   * @param {Prepared} prepared
   * @param {Statement[1]} args
   */
  #runWrite(prepared, args) {
    const [totalBefore, , rowidBefore] = this.#readCounters();
    const table = prepared.toTable(prepared.all(args));
    const [total, changes, rowid] = this.#readCounters();
    if (total === totalBefore) return table;

    // Rows of two tables can have the same rowid.
    const hasInserted = changes > 0n && prepared.effects.inserts && (rowid !== rowidBefore || !prepared.effects.updates);
    table[3] = Number(changes);
    table[4] = hasInserted ? rowid : undefined;
    return table;
  }

  #readCounters() {
    return /** @type {bigint[]} */ (/** @type {unknown} */ (this.#counters.get()));
  }
}

exports.Connection = Connection;
