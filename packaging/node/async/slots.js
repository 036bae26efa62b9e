// A counting semaphore whose waiters are served in order, unless the caller of give() prefers a waiter near the front.
'use strict';

const { CODES, DatabaseError } = require('./errors.js');

const MOST_OVERTAKERS = 32; // how often the first waiter may be passed over, so that it cannot starve

class Slots {
  #free;
  #whyTaken;
  /** @type {Map<() => void, unknown> | undefined} the function that grants a slot, and the owner of the request */
  #waiters;
  #overtakers = 0;

  /**
   * @param {number} count
   * @param {string} whyTaken the cause and the remedy, for the error after a timeout
   */
  constructor(count, whyTaken) {
    this.#free = count;
    this.#whyTaken = whyTaken;
  }

  tryTake() {
    if (this.#free === 0) return false;
    this.#free--;
    return true;
  }

  /**
   * Waits for a slot after tryTake() has failed.
   * @param {number} timeout
   * @param {AbortSignal | undefined} signal
   * @param {unknown} owner
   * @returns {Promise<void>}
   */
  wait(timeout, signal, owner) {
    const waiters = this.#waiters ??= new Map();
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();

      const leave = () => {
        waiters.delete(grant);
        clearTimeout(timer);
        signal?.removeEventListener('abort', abort);
      };
      const grant = () => {
        leave();
        resolve();
      };
      const abort = () => {
        leave();
        reject(signal?.reason);
      };
      const timer = setTimeout(() => {
        leave();
        reject(new DatabaseError(`database is locked: ${this.#whyTaken}`, CODES.SQLITE_BUSY));
      }, Math.max(0, timeout));

      signal?.addEventListener('abort', abort);
      waiters.set(grant, owner);
    });
  }

  /** @param {(owner: any) => boolean} [isPreferred] */
  give(isPreferred) {
    if (!this.#waiters?.size) {
      this.#free++;
      return;
    }

    const [first] = this.#waiters.keys();
    const mayOvertake = isPreferred !== undefined && this.#overtakers < MOST_OVERTAKERS;
    const preferred = mayOvertake ? this.#waiters.entries().take(MOST_OVERTAKERS).find(([, owner]) => isPreferred(owner)) : undefined;
    const grant = preferred?.[0] ?? first;
    this.#overtakers = grant === first ? 0 : this.#overtakers + 1;
    grant();
  }
}

exports.Slots = Slots;
