// The HTTP interface, which README.md describes.
import { once } from 'node:events';

import { HttpError, readLastId, readText, replyTo } from './http.mjs';
import { PAGE_SIZE, addNote, notesAfter } from './notes.mjs';
import { fileOf, isTenantName } from './tenants.mjs';

/** @import { IncomingMessage, ServerResponse } from 'node:http' */
/** @import { Changes } from './changes.mjs' */
/** @import { Reply } from './http.mjs' */
/** @import { Tenants } from './tenants.mjs' */
/** @typedef {{ tenants: Tenants, changes: Changes, stopping: AbortSignal }} Application */
/** @typedef {{ request: IncomingMessage, response: ServerResponse, url: URL, name: string, key: string }} Exchange */
/** @typedef {(application: Application, exchange: Exchange) => Promise<Reply | void>} Handler */

// Shorter than the idle timeout of common proxies.
const HEARTBEAT_INTERVAL_MS = 15_000;

/**
 * @param {Tenants} tenants
 * @param {string} name
 */
async function clientOf(tenants, name) {
  const client = await tenants.find(name);
  if (!client) throw new HttpError(404, `no such tenant; create it with PUT /tenants/${name}`);
  return client;
}

/** @param {Application} application */
async function isHealthy({ tenants, changes }) {
  try {
    changes.check();
    await tenants.check();
    return true;
  } catch (error) {
    console.error(`health check failed: ${error}`);
    return false;
  }
}

/** @type {Handler} */
async function getHealth(application) {
  const healthy = await isHealthy(application);
  return { status: healthy ? 200 : 503, body: { healthy } };
}

/** @type {Handler} */
async function putTenant({ tenants }, { name }) {
  await tenants.create(name);
  return { status: 200, body: { name } };
}

/** @type {Handler} */
async function putNote({ tenants }, { request, name, key }) {
  if (!/^[\w-]{1,64}$/.test(key)) throw new HttpError(400, "invalid key; use 1 to 64 letters, digits, '-' and '_'");
  const text = await readText(request);

  const note = await addNote(await clientOf(tenants, name), key, text);
  if (note.text !== text) throw new HttpError(409, 'this key belongs to a different text; use a new key for each note');
  return { status: 200, body: note };
}

/** @type {Handler} */
async function getNotes({ tenants }, { request, url, name }) {
  const lastId = readLastId(request, url);
  return { status: 200, body: await notesAfter(await clientOf(tenants, name), lastId) };
}

/**
 * Sends each note once, in commit order. The IDs are the same on all machines, so a subscriber can resume on any of them.
 * @type {Handler}
 */
async function getEvents(application, { request, response, url, name }) {
  const closed = new AbortController();
  response.once('close', () => closed.abort());
  const signal = AbortSignal.any([closed.signal, application.stopping]);

  let lastId = readLastId(request, url);
  const client = await clientOf(application.tenants, name);
  response.writeHead(200, { 'Content-Type': 'text/event-stream', 'Cache-Control': 'no-store', Connection: 'close' }).flushHeaders();

  // A machine that is cut off sees no changes, so its subscribers must reconnect to another.
  const heartbeat = setInterval(async () => {
    if (!await isHealthy(application)) closed.abort();
    if (!signal.aborted) response.write(':\n\n');
  }, HEARTBEAT_INTERVAL_MS);

  /** Sends the notes that the subscriber lacks. A slow subscriber delays the next page, so it uses little memory. */
  async function catchUp() {
    while (!signal.aborted) {
      const notes = await notesAfter(client, lastId);
      for (const note of notes) {
        // JSON escapes line breaks, with which a text could forge an event.
        response.write(`id: ${note.id}\ndata: ${JSON.stringify(note)}\n\n`);
        lastId = note.id;
      }
      if (response.writableNeedDrain) await once(response, 'drain', { signal });
      if (notes.length < PAGE_SIZE) return;
    }
  }

  try {
    await application.changes.watch(fileOf(name), catchUp, signal);
  } catch (error) {
    if (!signal.aborted) console.error(error);
  } finally {
    clearInterval(heartbeat);
    response.destroy(); // end() would wait for a subscriber that has stopped reading
  }
}

/** @type {[method: string, pattern: URLPattern, handler: Handler][]} */
const ROUTES = [
  ['GET', new URLPattern({ pathname: '/health' }), getHealth],
  ['HEAD', new URLPattern({ pathname: '/health' }), getHealth],
  ['PUT', new URLPattern({ pathname: '/tenants/:name' }), putTenant],
  ['PUT', new URLPattern({ pathname: '/tenants/:name/notes/:key' }), putNote],
  ['GET', new URLPattern({ pathname: '/tenants/:name/notes' }), getNotes],
  ['GET', new URLPattern({ pathname: '/tenants/:name/events' }), getEvents],
];

/**
 * @param {Application} application
 * @param {IncomingMessage} request
 * @param {ServerResponse} response
 */
async function route(application, request, response) {
  const url = URL.parse(request.url ?? '', 'http://localhost');
  if (!url) throw new HttpError(400, 'invalid URL');

  for (const [method, pattern, handler] of ROUTES) {
    const match = method === request.method && pattern.exec(url.href);
    if (!match) continue;

    const { name = '', key = '' } = match.pathname.groups;
    if (name && !isTenantName(name)) {
      throw new HttpError(400, "invalid tenant name; use 1 to 63 lowercase letters, digits and '-', and do not begin with '-'");
    }
    return handler(application, { request, response, url, name, key });
  }
  throw new HttpError(404, 'unknown method or path');
}

/**
 * Answers a request, and never rejects.
 * @param {Application} application
 * @param {IncomingMessage} request
 * @param {ServerResponse} response
 */
export async function respond(application, request, response) {
  const reply = await route(application, request, response).catch(replyTo);
  if (!reply) return;

  // An open connection would delay the stop, or receive the rest of a body that was refused.
  if (application.stopping.aborted || !request.complete) response.setHeader('Connection', 'close');
  response.writeHead(reply.status, { 'Content-Type': 'application/json', 'X-Content-Type-Options': 'nosniff', 'Cache-Control': 'no-store' });
  response.end(`${JSON.stringify(reply.body)}\n`);
}
