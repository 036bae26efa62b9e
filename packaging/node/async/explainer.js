// Turns an error of node:sqlite into the client's, and adds the text of dqlite_last_error() if that is about this error.
//
// That text is never cleared, and a failed open on any thread replaces it for all connections. So it counts only if it differs from the
// process's text. For codes that SQLite also uses by itself, it must have appeared during the failed call.
'use strict';

const { dirname } = require('node:path');
const { DatabaseSync } = require('node:sqlite');

const { CODES, DatabaseError, primaryCode } = require('./errors.js');

const FIRST_CODE_OF_LIBRARY = 10_000;
// SQLITE_BUSY, SQLITE_NOMEM, SQLITE_READONLY, SQLITE_IOERR, SQLITE_FULL and SQLITE_CANTOPEN. The errors of functions have their own text.
const SHARED_CODES = new Set([5, 7, 8, 10, 13, 14]);

/**
 * Returns a function that reads dqlite_last_error(). Without the library, as on macOS, there is never a text.
 * @param {DatabaseSync} db
 * @returns {() => string | undefined}
 */
function textReader(db) {
  /** @type {import('node:sqlite').StatementSync} */
  let statement;
  try {
    statement = db.prepare('SELECT dqlite_last_error() AS text', { returnArrays: false });
  } catch {
    return () => undefined;
  }
  return () => /** @type {string | null} */ (statement.get()?.text) ?? undefined;
}

// This connection never fails, so it shows the text of the process.
const bystander = new DatabaseSync(':memory:');
const textOfProcess = textReader(bystander);

/**
 * @param {any} error
 * @returns {error is Error & { errcode: number }}
 */
function isFromSqlite(error) {
  return typeof error?.errcode === 'number';
}

/**
 * @param {Error & { errcode: number }} error
 * @param {string | undefined} text
 */
function withText({ message, errcode }, text) {
  if (text === undefined || message.includes(text)) return new DatabaseError(message, errcode);
  // For the library's codes, SQLite has only misleading texts, such as "disk I/O error".
  return new DatabaseError(errcode >= FIRST_CODE_OF_LIBRARY ? text : `${message}: ${text}`, errcode);
}

/**
 * Opens a connection, or throws the explained error.
 * @param {string} url
 * @param {import('node:sqlite').DatabaseSyncOptions} options
 */
function openExplained(url, options) {
  const before = textOfProcess();
  try {
    return new DatabaseSync(url, options);
  } catch (error) {
    if (!isFromSqlite(error)) throw error;

    // The library gives a reason for each open that it refuses, but a plain file does not pass through it.
    const text = textOfProcess();
    const isOfLibrary = text !== before || /[?&]vfs=dqlite\b/.test(url) || text?.includes(dirname(url));
    throw withText(error, isOfLibrary ? text : undefined);
  }
}

/** Explains the errors of one connection. */
class Explainer {
  #readText;
  /** @type {{ errcode: number, text: string } | undefined} the last error that had a text, because a repetition leaves the text unchanged */
  #last;
  /** True once the connection's database has been dropped. */
  isDropped = false;

  /** @param {DatabaseSync} db */
  constructor(db) {
    this.#readText = textReader(db);
  }

  /**
   * Returns the result of `call`, or throws its explained error.
   * @template Result
   * @param {() => Result} call
   */
  around(call) {
    const before = this.#readText();
    try {
      return call();
    } catch (error) {
      if (!isFromSqlite(error)) throw error;

      this.isDropped ||= error.errcode === CODES.DROPPED;
      throw withText(error, this.#textFor(error.errcode, before));
    }
  }

  /**
   * @param {number} errcode
   * @param {string | undefined} before
   */
  #textFor(errcode, before) {
    if (!SHARED_CODES.has(primaryCode(errcode))) return undefined;

    let text;
    try {
      text = this.#readText();
      if (text === undefined || text === textOfProcess()) return undefined;
    } catch {
      return undefined; // a second error must not replace the error that reports the outcome
    }

    const isRepeated = this.#last?.errcode === errcode && this.#last.text === text;
    if (errcode < FIRST_CODE_OF_LIBRARY && text === before && !isRepeated) return undefined;
    this.#last = { errcode, text };
    return text;
  }
}

exports.Explainer = Explainer;
exports.openExplained = openExplained;
