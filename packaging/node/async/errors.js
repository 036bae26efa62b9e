// The client's errors, and what each says about the outcome of a transaction. docs/reference.md lists the codes.
'use strict';

/** @import { ErrorClass } from './index.js' */
/** @import { Failure } from './messages.js' */

const CODES = Object.freeze({
  SQLITE_ERROR: 1,
  SQLITE_BUSY: 5,
  SQLITE_NOMEM: 7,
  SQLITE_CANTOPEN: 14,
  SQLITE_MISUSE: 21,
  SQLITE_BUSY_SNAPSHOT: 517,
  NO_QUORUM: 10245,
  NOT_LEADER: 10248,
  DROPPED: 10254,
  LEADERSHIP_LOST: 10506,
  NOT_COMMITTED: 10762,
  NODE_FAILED: 11018,
  SNAPSHOT_LOST: 11274,
  READ_UNCONFIRMED: 11530,
});

const PRIMARY_NAMES = ('OK ERROR INTERNAL PERM ABORT BUSY LOCKED NOMEM READONLY INTERRUPT IOERR CORRUPT NOTFOUND FULL CANTOPEN PROTOCOL EMPTY ' +
  'SCHEMA TOOBIG CONSTRAINT MISMATCH MISUSE NOLFS AUTH FORMAT RANGE NOTADB').split(' ');

const NAMES = new Map(Object.entries(CODES).map(([name, code]) => [Number(code), name]));
const NUMBERS_OF_SQLITE = new Map(Object.entries(CODES).filter(([name]) => name.startsWith('SQLITE_')));

/** @type {Map<number, ErrorClass>} */
const CLASSES = new Map([
  [CODES.SQLITE_NOMEM, 'retry'],
  [CODES.NOT_COMMITTED, 'retry'],
  [CODES.SNAPSHOT_LOST, 'retry'],
  [CODES.READ_UNCONFIRMED, 'retry'],
  [CODES.LEADERSHIP_LOST, 'unknown'],
  [CODES.NOT_LEADER, 'elsewhere'],
  [CODES.NODE_FAILED, 'elsewhere'],
]);

/** @param {number} rawCode */
function primaryCode(rawCode) {
  return rawCode & 0xff;
}

/** @param {number} rawCode */
function nameOf(rawCode) {
  return NAMES.get(rawCode) ?? `SQLITE_${PRIMARY_NAMES[primaryCode(rawCode)] ?? 'ERROR'}`;
}

// An error of the client itself has its own name. It reuses the number of an error that needs the same handling, because Prisma keeps only the number.
class DatabaseError extends Error {
  /**
   * @param {string} message
   * @param {number} rawCode
   * @param {{ code?: string | undefined, cause?: unknown }} [details]
   */
  constructor(message, rawCode, { code = nameOf(rawCode), cause } = {}) {
    super(message, cause === undefined ? undefined : { cause });
    this.code = code;
    this.rawCode = rawCode;
  }

  get name() {
    return 'DatabaseError';
  }
}

/**
 * @param {string} what
 * @param {string} expected
 */
function invalid(what, expected) {
  return new TypeError(`invalid ${what}: expected ${expected}`);
}

/** @param {unknown} [cause] the error that has ended it */
function transactionClosed(cause) {
  return new DatabaseError('the transaction has ended; begin a new one', CODES.SQLITE_MISUSE, { code: 'TRANSACTION_CLOSED', cause });
}

/**
 * Returns the error for work that may have been committed in part, although `cause` says that nothing was.
 * @param {string} message
 * @param {unknown} cause
 */
function partlyCommitted(message, cause) {
  const reason = cause instanceof Error ? cause.message : String(cause);
  return new DatabaseError(`${message}; the error was: ${reason}`, CODES.LEADERSHIP_LOST, { code: 'PARTLY_COMMITTED', cause });
}

/**
 * @param {unknown} error
 * @returns {Failure}
 */
function toFailure(error) {
  if (!(error instanceof DatabaseError)) return { message: error instanceof Error ? error.message : String(error) };

  const { message, code, rawCode, cause } = error;
  return { message, code, rawCode, cause: cause === undefined ? undefined : toFailure(cause) };
}

/**
 * @param {Failure} failure
 * @returns {Error}
 */
function fromFailure({ message, code, rawCode, cause }) {
  if (rawCode === undefined) return new TypeError(message);
  return new DatabaseError(message, rawCode, { code, cause: cause && fromFailure(cause) });
}

/**
 * Returns the result code that the client, node:sqlite, Prisma's adapter or better-sqlite3 has put into an error.
 * @param {Record<string, any>} error
 * @returns {number | undefined}
 */
function resultCodeOf({ rawCode, errcode, originalCode, code }) {
  if (typeof rawCode === 'number') return rawCode;
  if (code === 'ERR_SQLITE_ERROR') return errcode;
  if (/^\d+$/.test(originalCode)) return Number(originalCode);
  if (typeof code !== 'string') return undefined;

  const unnamed = /^UNKNOWN_SQLITE_ERROR_(\d+)$/.exec(code);
  return unnamed ? Number(unnamed[1]) : NUMBERS_OF_SQLITE.get(code);
}

/** @param {number} rawCode */
function classOfCode(rawCode) {
  // Prisma passes on the codes of other databases, too, and PostgreSQL's have five digits.
  const isBusy = primaryCode(rawCode) === CODES.SQLITE_BUSY && rawCode <= CODES.NO_QUORUM;
  return isBusy ? 'retry' : CLASSES.get(rawCode);
}

/**
 * @param {any} error
 * @param {Set<unknown>} wrappers the errors around this one, which end a cycle
 * @returns {ErrorClass | undefined}
 */
function classOf(error, wrappers) {
  if (typeof error !== 'object' || error === null || wrappers.has(error)) return undefined;

  const around = new Set(wrappers).add(error);
  /** @param {unknown} inner */
  const classOfInner = (inner) => classOf(inner, around);
  const rawCode = resultCodeOf(error);
  const own = rawCode === undefined ? undefined : classOfCode(rawCode);
  const chain = [own, ...[error.cause, error.meta?.driverAdapterError, error.error, error.suppressed].map(classOfInner)];
  const siblings = error instanceof AggregateError ? error.errors.map(classOfInner) : [];

  if (chain.includes('unknown') || siblings.includes('unknown')) return 'unknown';
  if (siblings.length > 0 && siblings.every((each) => each === siblings[0])) return siblings[0];
  return chain.find((each) => each !== undefined);
}

/** @type {typeof import('./index.js').classify} */
const classify = (error) => classOf(error, new Set());

/**
 * True if the error says that nothing was committed, and that a retry here or on another machine may succeed.
 * @param {unknown} error
 */
function invitesRetry(error) {
  const errorClass = classify(error);
  return errorClass === 'retry' || errorClass === 'elsewhere';
}

exports.CODES = CODES;
exports.DatabaseError = DatabaseError;
exports.classify = classify;
exports.fromFailure = fromFailure;
exports.invalid = invalid;
exports.invitesRetry = invitesRetry;
exports.partlyCommitted = partlyCommitted;
exports.primaryCode = primaryCode;
exports.toFailure = toFailure;
exports.transactionClosed = transactionClosed;
