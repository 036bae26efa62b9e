// Notices the commits of all machines, with one query for all databases. That query sends nothing over the network.
import { EventEmitter } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';

/** @import { Client } from 'sqlite-quorum/async' */

const POLL_INTERVAL_MS = 100;

export class Changes {
  #client;
  #lastIndex = 0;
  #databases = new EventEmitter().setMaxListeners(0); // each event has the name of a database
  #isStopped = false;
  #polling = Promise.resolve();

  /**
   * The error of the last poll, if that failed.
   * @type {unknown}
   */
  #failure;

  /** @param {Client} client of any database in the cluster */
  static async start(client) {
    const changes = new Changes(client);
    await changes.#poll();
    changes.#polling = changes.#keepPolling();
    return changes;
  }

  /** @param {Client} client */
  constructor(client) {
    this.#client = client;
  }

  /**
   * Calls `read` at once, and again whenever the database may have changed, until the signal is aborted.
   * All changes during a call cause one further call, so none is missed, and none is queued.
   * @param {string} database
   * @param {() => Promise<void>} read
   * @param {AbortSignal} signal
   */
  async watch(database, read, signal) {
    let changed = Promise.withResolvers();
    const wake = () => changed.resolve(undefined);
    this.#databases.on(database, wake);
    signal.addEventListener('abort', wake);

    try {
      while (!signal.aborted) {
        await read();
        await changed.promise;
        changed = Promise.withResolvers();
      }
    } finally {
      this.#databases.off(database, wake);
      signal.removeEventListener('abort', wake);
    }
  }

  /** Throws if the last poll has failed. */
  check() {
    if (this.#failure) throw this.#failure;
  }

  async stop() {
    this.#isStopped = true;
    await this.#polling;
  }

  async #poll() {
    const { rows } = await this.#client.execute('SELECT name, last_index FROM dqlite_databases WHERE last_index > ?', [this.#lastIndex]);
    for (const row of rows) {
      this.#lastIndex = Math.max(this.#lastIndex, Number(row.last_index));
      this.#databases.emit(String(row.name));
    }
  }

  // A failed poll loses nothing, because the next one begins at the same index.
  async #keepPolling() {
    while (!this.#isStopped) {
      try {
        await this.#poll();
        this.#failure = undefined;
      } catch (error) {
        if (!this.#failure) console.error('cannot poll for changes:', error);
        this.#failure = error;
      }
      await sleep(POLL_INTERVAL_MS);
    }
  }
}
