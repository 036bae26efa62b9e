// Lends the workers, which all clients of this thread share, and limits their connections.
//
// The limits decide only who waits. SQLite's locks keep the data correct, also if two paths lead to one database.
// 1. A database has one writer, so a locked database blocks one worker.
// 2. Writes and transactions leave two workers free, and read transactions leave a reader of their database free. So a transaction can wait for a read.
// 3. Read transactions leave three workers to writes. So a stream of rows can wait for a write.
// 4. Every request takes its slots in the same order, and holds no worker while it waits.
'use strict';

const { readFileSync } = require('node:fs');
const { DatabaseSync } = require('node:sqlite');

const { load } = require('../index.js');
const { CODES, DatabaseError } = require('./errors.js');
const { Slots } = require('./slots.js');
const { Thread } = require('./thread.js');

/** @import { Action, Argument, Result, Settings } from './messages.js' */
/** @typedef {'read' | 'read transaction' | 'write'} Purpose */
/** @typedef {{ source: Source, thread: Thread, isKnownToWorker: boolean, isLent: boolean }} Link a client's connection in one worker */

const WORKERS = 8;
const LASTING_REQUESTS = 6;
const READ_TRANSACTIONS = 3;
const READERS_PER_DATABASE = 4;
const MOST_CONNECTIONS = 2048; // an open costs as much as dozens of reads, so a thousand tenants should fit
const DESCRIPTORS_PER_CONNECTION = 8; // far more than a connection needs, to leave most descriptors to the application

const workers = new Slots(WORKERS, `all ${WORKERS} workers are busy; make slow statements faster, or raise the client's timeout`);
const lastingRequests = new Slots(LASTING_REQUESTS,
  `${LASTING_REQUESTS} writes or transactions of this process have not ended; keep transactions short, and do not nest them`);
const readTransactions = new Slots(READ_TRANSACTIONS, `${READ_TRANSACTIONS} read transactions or streams of this process have not ended; end them sooner`);

/** The slots of a database. They exist only while a request uses them. */
class Queues {
  requests = 0;
  writer = new Slots(1, 'an earlier write or transaction of this process has not ended; inside a transaction, write through it and not through the client');
  readers = new Slots(READERS_PER_DATABASE, `${READERS_PER_DATABASE} earlier reads of this database have not ended; raise the client's timeout`);

  /** @param {Purpose} purpose */
  slotsFor(purpose) {
    if (purpose === 'read') return [this.readers, workers];
    if (purpose === 'write') return [this.writer, lastingRequests, workers];
    return [readTransactions, this.readers, lastingRequests, workers];
  }
}

/** @type {Map<string, Queues>} by the path of the database */
const queuesInUse = new Map();
/** @type {Thread[]} the most recently used one is last */
const idleThreads = [];
/** @type {Set<Link>} the most recently used one is last */
const allLinks = new Set();
/** @type {number | undefined} */
let connectionLimit;
/** @type {string | undefined} DQLITE_DATABASE at the last load */
let loadedFor;
let lastSourceId = 0;

function findConnectionLimit() {
  let descriptors = MOST_CONNECTIONS;
  try {
    descriptors = Number(/^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1] ?? descriptors);
  } catch {
    // Only Linux has that file.
  }
  return Math.min(MOST_CONNECTIONS, Math.floor(descriptors / DESCRIPTORS_PER_CONNECTION));
}

// One load serves all threads. A worker must not do it, because the library reads the environment, which this thread may be changing.
// The library must see a new DQLITE_DATABASE, or the database that it names would be opened as a plain file.
function loadLibrary() {
  const database = process.env.DQLITE_DATABASE ?? '';
  if (database === loadedFor) return;

  using loader = new DatabaseSync(':memory:', { allowExtension: true });
  load(loader);
  loadedFor = database;
}

function startThread() {
  const thread = new Thread(() => {
    if (idleThreads.includes(thread)) idleThreads.splice(idleThreads.indexOf(thread), 1);
    for (const link of allLinks) if (link.thread === thread) forget(link);
  });
  return thread;
}

/** @param {Link} link */
function forget(link) {
  allLinks.delete(link);
  link.source.links.delete(link.thread);
}

/**
 * A worker that is busy closes the connection after its present request.
 * @param {Link} link
 */
async function disconnect(link) {
  forget(link);
  try {
    await link.thread.ask([link.source.id, 'close', undefined, undefined], false);
  } catch {
    // The worker has exited, which has closed its connections.
  }
}

function makeRoomForConnection() {
  connectionLimit ??= findConnectionLimit();
  for (const link of allLinks) {
    if (allLinks.size < connectionLimit) return;
    if (!link.isLent) disconnect(link);
  }
}

/** The exclusive use of one worker, with the client's connection in it. */
class Lease {
  #link;
  #giveSlots;

  /**
   * @param {Link} link
   * @param {(thread: Thread) => void} giveSlots
   */
  constructor(link, giveSlots) {
    this.#link = link;
    this.#giveSlots = giveSlots;
    link.isLent = true;
    allLinks.delete(link);
    allLinks.add(link);
  }

  /**
   * @template {Action} Name
   * @param {Name} action
   * @param {Argument<Name>} argument
   * @param {boolean} [mayCommit]
   */
  async ask(action, argument, mayCommit = false) {
    const { source, thread, isKnownToWorker } = this.#link;
    this.#link.isKnownToWorker = true;
    try {
      return /** @type {Result<Name>} */ (await thread.ask([source.id, action, argument, isKnownToWorker ? undefined : source.settings], mayCommit));
    } catch (error) {
      // The client's other connections belong to the dropped database too, even if its name is in use again.
      if (error instanceof DatabaseError && error.rawCode === CODES.DROPPED) source.disconnect();
      throw error;
    }
  }

  /** Returns the worker to the pool. Call it once, after the last answer. */
  release() {
    const link = this.#link;
    link.isLent = false;
    if (!link.thread.hasExited) idleThreads.push(link.thread);
    this.#giveSlots(link.thread);
  }
}

/** The connections of one client. */
class Source {
  id = ++lastSourceId;
  /** @type {Map<Thread, Link>} */
  links = new Map();
  #file;

  /**
   * @param {string} file
   * @param {Settings} settings
   */
  constructor(file, settings) {
    this.#file = file;
    this.settings = settings;
  }

  /**
   * Waits for a worker. If that fails, nothing has reached the database.
   * @param {Purpose} purpose
   * @param {AbortSignal | undefined} signal
   */
  async lease(purpose, signal) {
    signal?.throwIfAborted();
    const queues = queuesInUse.getOrInsertComputed(this.#file, () => new Queues());
    queues.requests++;

    /** @type {Slots[]} */
    const taken = [];
    /** @param {Thread} [thread] the worker that becomes free. A request that has a connection in it saves an open. */
    const giveSlots = (thread) => {
      for (const slots of taken) slots.give(thread && ((source) => source.links.has(thread)));
      if (--queues.requests === 0) queuesInUse.delete(this.#file);
    };

    try {
      let deadline;
      for (const slots of queues.slotsFor(purpose)) {
        if (!slots.tryTake()) {
          deadline ??= performance.now() + this.settings.timeout;
          await slots.wait(deadline - performance.now(), signal, this);
        }
        taken.push(slots);
      }
      signal?.throwIfAborted();
      return new Lease(this.#takeLink(), giveSlots);
    } catch (error) {
      giveSlots();
      throw error;
    }
  }

  /** Closes the connections that are not lent. */
  async disconnect() {
    await Promise.all([...this.links.values()].filter((link) => !link.isLent).map(disconnect));
  }

  // Prefers a worker in which this client has a connection.
  #takeLink() {
    const index = idleThreads.findLastIndex((thread) => this.links.has(thread));
    if (index >= 0) return /** @type {Link} */ (this.links.get(idleThreads.splice(index, 1)[0]));

    loadLibrary();
    makeRoomForConnection();
    const link = { source: this, thread: idleThreads.pop() ?? startThread(), isKnownToWorker: false, isLent: false };
    this.links.set(link.thread, link);
    return link;
  }
}

exports.Lease = Lease;
exports.Source = Source;
