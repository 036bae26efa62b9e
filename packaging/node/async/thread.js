// The pool's end of one worker. It keeps the process alive only while a request is unanswered.
'use strict';

const { Worker } = require('node:worker_threads');

const { CODES, DatabaseError, fromFailure } = require('./errors.js');

/** @import { Answer, Request } from './messages.js' */

class Thread {
  hasExited = false;

  // The application's options, such as --import and --input-type, are not meant for this worker.
  #worker = new Worker(require.resolve('./worker.js'), { execArgv: [], name: 'sqlite-quorum' });
  /** @type {{ resolve: (result: unknown) => void, reject: (error: Error) => void, mayCommit: boolean }[]} */
  #calls = [];
  /** @type {unknown} */
  #crash;

  /** @param {() => void} onExit */
  constructor(onExit) {
    this.#worker.on('message', (answer) => this.#receive(answer));
    this.#worker.on('error', (error) => { this.#crash = error; });
    this.#worker.on('exit', () => {
      this.hasExited = true;
      onExit();
      for (const { reject, mayCommit } of this.#calls.splice(0)) reject(this.#exitError(mayCommit));
    });
    this.#worker.unref();
  }

  /**
   * @param {Request} request
   * @param {boolean} mayCommit
   * @returns {Promise<unknown>}
   */
  ask(request, mayCommit) {
    return new Promise((resolve, reject) => {
      if (this.hasExited) throw this.#exitError(false);

      this.#worker.postMessage(request);
      if (this.#calls.push({ resolve, reject, mayCommit }) === 1) this.#worker.ref();
    });
  }

  /** @param {Answer} answer */
  #receive([result, failure]) {
    const call = this.#calls.shift();
    if (this.#calls.length === 0) this.#worker.unref();

    if (failure) call?.reject(fromFailure(failure));
    else call?.resolve(result);
  }

  /** @param {boolean} mayHaveCommitted */
  #exitError(mayHaveCommitted) {
    const details = { code: 'WORKER_EXITED', cause: this.#crash };
    if (mayHaveCommitted) return new DatabaseError('the worker thread has exited, and the outcome is unknown', CODES.LEADERSHIP_LOST, details);
    return new DatabaseError('the worker thread has exited, and nothing was committed', CODES.NOT_COMMITTED, details);
  }
}

exports.Thread = Thread;
