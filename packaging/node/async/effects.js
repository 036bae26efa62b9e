// Finds what a statement does besides reading and writing rows, and refuses what cannot work on a connection that later serves other requests.
// It uses SQLite's authorizer, so the result does not depend on how a statement is written.
'use strict';

const { constants } = require('node:sqlite');

const { CODES, DatabaseError } = require('./errors.js');

/**
 * Where SQL runs: as a single statement, in a script outside a transaction, in a transaction, or as the option `setup`.
 * @typedef {'alone' | 'script' | 'transaction' | 'setup'} Scope
 */

// The argument of these PRAGMAs selects what they read, or is stored in the database. The argument of any other PRAGMA changes the connection.
const DATABASE_PRAGMAS = new Set([
  'application_id', 'foreign_key_check', 'foreign_key_list', 'incremental_vacuum', 'index_info', 'index_list', 'index_xinfo', 'integrity_check',
  'journal_mode', 'optimize', 'quick_check', 'table_info', 'table_list', 'table_xinfo', 'user_version', 'wal_checkpoint',
]);
const HISTORY_FUNCTIONS = new Set(['changes', 'dqlite_last_error', 'last_insert_rowid', 'total_changes']);

/** @param {string} message */
function refusal(message) {
  return new DatabaseError(message, CODES.SQLITE_MISUSE);
}

/** @param {string} what */
function lockRefusal(what) {
  return refusal(`cannot use ${what} through the client: the lock would belong to a connection that serves other requests; ` +
    'take it on a connection of its own, from node:sqlite');
}

/** Collects the effects of the SQL that one call prepares. */
class Effects {
  /** True if the SQL may change the state of the connection, which must then be closed after its use. */
  changesConnection = false;
  /** True if the SQL acts, or is checked, when it is prepared. */
  mustBePreparedAgain = false;
  inserts = false;
  updates = false;

  #scope;
  #hasForeignKeys;

  /**
   * @param {Scope} scope
   * @param {boolean} hasForeignKeys
   */
  constructor(scope, hasForeignKeys) {
    this.#scope = scope;
    this.#hasForeignKeys = hasForeignKeys;
  }

  /**
   * Takes the arguments of the authorizer. Throws if the action is refused, which is before it has any effect.
   * @param {number} action
   * @param {string | null} first
   * @param {string | null} second
   * @param {string | null} database
   * @param {string | null} trigger
   */
  add(action, first, second, database, trigger) {
    // SQLite names a view or a subquery as the trigger, too. Only a real trigger can write, and none can call the library's functions.
    if (trigger !== null && !second?.startsWith('dqlite_')) return;

    switch (action) {
      case constants.SQLITE_TRANSACTION:
        return this.#addTransactionControl(String(first));
      case constants.SQLITE_PRAGMA:
        return this.#addPragma(String(first).toLowerCase(), second?.toLowerCase());
      case constants.SQLITE_FUNCTION:
        return this.#addFunction(String(second));
      case constants.SQLITE_ATTACH:
      case constants.SQLITE_DETACH:
        return this.#addChangeOfConnection('ATTACH or DETACH');
      case constants.SQLITE_INSERT:
        if (database === 'temp') return this.#addChangeOfConnection('CREATE or INSERT in the temporary database');
        this.inserts ||= first !== 'sqlite_master';
        return;
      case constants.SQLITE_UPDATE:
        this.updates ||= first !== 'sqlite_master';
    }
  }

  /** @param {string} command */
  #addTransactionControl(command) {
    this.mustBePreparedAgain = true;
    if (this.#scope === 'transaction') throw refusal(`cannot run ${command} inside a transaction of the client; use commit(), rollback() or a savepoint`);
    if (this.#scope === 'alone') {
      throw refusal(`cannot run ${command} as a single statement: the next one may use another connection; use transaction() or withTransaction()`);
    }
  }

  /**
   * @param {string} name
   * @param {string | undefined} value
   */
  #addPragma(name, value) {
    this.mustBePreparedAgain = true;
    if (value === undefined || DATABASE_PRAGMAS.has(name)) {
      this.changesConnection ||= name === 'journal_mode' && value !== undefined; // only WAL is stored in the file
      return;
    }

    if (name === 'locking_mode' && value === 'exclusive') throw lockRefusal('locking_mode=EXCLUSIVE');
    // SQLite would ignore it, and a migration that then rebuilds a table would delete the rows that refer to that table.
    if (name === 'foreign_keys' && this.#scope === 'transaction' && this.#hasForeignKeys && !/^(on|yes|true|[1-9]\d*)$/.test(value)) {
      throw refusal('cannot turn foreign keys off inside a transaction; begin it with the option foreignKeys: false');
    }
    this.#addChangeOfConnection(`PRAGMA ${name}`);
  }

  /** @param {string} name */
  #addFunction(name) {
    if (name === 'dqlite_lock' || name === 'dqlite_unlock') throw lockRefusal(`${name}()`);
    if (name !== 'dqlite_fail_commit' && !HISTORY_FUNCTIONS.has(name)) return;

    this.mustBePreparedAgain = true;
    this.changesConnection ||= name === 'dqlite_fail_commit';
    if (this.#scope === 'alone') {
      throw refusal(`cannot call ${name}() in a single statement: each request may use another connection; call it inside the transaction`);
    }
  }

  /** @param {string} what */
  #addChangeOfConnection(what) {
    this.mustBePreparedAgain = true;
    this.changesConnection = true;
    if (this.#scope === 'alone') {
      throw refusal(`cannot run ${what} as a single statement: it would change only one of the client's connections; put it in the option setup`);
    }
  }
}

exports.Effects = Effects;
