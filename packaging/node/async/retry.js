// Retries a transaction, unless a retry could commit it twice.
//
// The error of `work` is not enough for that decision: `work` may hide an unknown outcome, or fail after a commit. So the client also
// reports each of its commits to the attempt in whose asynchronous context it was requested.
'use strict';

const { AsyncLocalStorage } = require('node:async_hooks');
const { setTimeout: sleep } = require('node:timers/promises');

const { checkOptions, toBoolean, toSignal, toTimeout } = require('./arguments.js');
const { CODES, DatabaseError, classify, invalid, invitesRetry, partlyCommitted } = require('./errors.js');

/** @type {AsyncLocalStorage<Attempt>} */
const attempts = new AsyncLocalStorage();

/** One call of `work`. */
class Attempt {
  /** True if the attempt has committed something, or may have. */
  hasCommitted = false;
  /** @type {unknown} the first error with an unknown outcome */
  unknownOutcome;
  /** True if `work` has failed with an error that allows a retry. Its unfinished requests must then commit nothing. */
  isAbandoned = false;

  #outer = attempts.getStore();
  /** @type {Set<Promise<unknown>>} */
  #commits = new Set();

  /**
   * Sends a request that may commit, and records its outcome.
   * @template Result
   * @param {() => Promise<Result>} send
   * @returns {Promise<Result>}
   */
  async commit(send) {
    if (this.isAbandoned) {
      throw new DatabaseError('cannot commit: this write belongs to an attempt of retry() that has already failed; await it inside that attempt',
        CODES.SQLITE_MISUSE, { code: 'ATTEMPT_FAILED' });
    }

    const outcome = this.#outer ? this.#outer.commit(send) : send();
    this.#commits.add(outcome);
    try {
      const result = await outcome;
      this.hasCommitted = true;
      return result;
    } catch (error) {
      if (classify(error) === 'unknown') this.unknownOutcome ??= error;
      // After other errors, a script or an INSERT OR FAIL may have committed its first part.
      if (!invitesRetry(error)) this.hasCommitted = true;
      throw error;
    } finally {
      this.#commits.delete(outcome);
    }
  }

  /** Waits until no commit is in progress. */
  async settle() {
    while (this.#commits.size > 0) await Promise.allSettled(this.#commits);
  }
}

/** Returns the attempt that the caller belongs to, if any. */
function currentAttempt() {
  return attempts.getStore();
}

/** @type {typeof import('./index.js').retry} */
const retry = async (work, options = {}) => {
  if (typeof work !== 'function') throw invalid('argument to retry()', 'a function that runs the transaction');
  checkOptions(options, ['timeout', 'idempotent', 'signal']);
  const deadline = performance.now() + toTimeout(options.timeout ?? 30_000);
  const isIdempotent = toBoolean(options.idempotent ?? false, 'idempotent');
  const signal = toSignal(options.signal);

  let unknownOutcome; // of any attempt, because a later error must not hide it
  let hasCommitted = false;
  while (!signal?.aborted) {
    const attempt = new Attempt();
    try {
      return await attempts.run(attempt, work);
    } catch (error) {
      const errorClass = classify(error);
      attempt.isAbandoned = !isIdempotent && invitesRetry(error);
      await attempt.settle();

      unknownOutcome ??= errorClass === 'unknown' ? error : attempt.unknownOutcome;
      hasCommitted ||= attempt.hasCommitted;
      const isSafe = isIdempotent || (unknownOutcome === undefined && !hasCommitted);
      const mayHelp = errorClass === 'retry' || errorClass === 'unknown';
      if (!isSafe || !mayHelp || performance.now() >= deadline) throw finalError(error, unknownOutcome, hasCommitted);
    }
    await sleep(10 + 90 * Math.random());
  }
  throw finalError(signal?.reason, unknownOutcome, hasCommitted);
};

/**
 * Returns an error that does not lead the caller to repeat what may have been committed.
 * @param {unknown} error
 * @param {unknown} unknownOutcome
 * @param {boolean} hasCommitted
 */
function finalError(error, unknownOutcome, hasCommitted) {
  if (unknownOutcome !== undefined) return unknownOutcome;
  if (!hasCommitted || !invitesRetry(error)) return error;
  return partlyCommitted('cannot retry: the function failed after an earlier write that may have been committed; give retry() one transaction', error);
}

exports.Attempt = Attempt;
exports.currentAttempt = currentAttempt;
exports.retry = retry;
