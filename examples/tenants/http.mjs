// Reads the input of requests, and turns errors into responses.
import { classify } from 'sqlite-quorum/async';

/** @import { IncomingMessage } from 'node:http' */
/** @typedef {{ status: number, body: unknown }} Reply */

const MAX_BODY_BYTES = 16 * 1024;

/** An error whose message is meant for the HTTP client. */
export class HttpError extends Error {
  /**
   * @param {number} status
   * @param {string} message
   */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** @param {IncomingMessage} request */
export async function readText(request) {
  const chunks = [];
  let size = 0;
  // Destroying the request would close the connection before the response.
  for await (const chunk of request.iterator({ destroyOnReturn: false })) {
    size += chunk.length;
    if (size > MAX_BODY_BYTES) throw new HttpError(413, `the text is too long; send at most ${MAX_BODY_BYTES} bytes`);
    chunks.push(chunk);
  }

  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(Buffer.concat(chunks));
  } catch {
    throw new HttpError(400, 'the text is not valid UTF-8');
  }
}

/**
 * Returns the ID of the last note that the HTTP client has. A browser sends Last-Event-ID when it reconnects to the same URL.
 * @param {IncomingMessage} request
 * @param {URL} url
 */
export function readLastId(request, url) {
  const id = String(request.headers['last-event-id'] ?? url.searchParams.get('after') ?? 0);
  if (!/^\d{1,15}$/.test(id)) throw new HttpError(400, "invalid 'after' or Last-Event-ID; use the ID of a note");
  return Number(id);
}

/**
 * Returns the response to an error. The messages of database errors name files and machines, so they are only logged.
 * @param {unknown} error
 * @returns {Reply}
 */
export function replyTo(error) {
  if (error instanceof HttpError) return { status: error.status, body: { error: error.message } };

  console.error(error);
  switch (classify(error)) {
    case 'retry':
    case 'elsewhere':
      return { status: 503, body: { error: 'the database is unavailable, and the request had no effect; repeat it on another machine' } };
    case 'unknown':
      return { status: 504, body: { error: 'the outcome is unknown; repeat the same request on any machine' } };
    default:
      return { status: 500, body: { error: 'internal error' } };
  }
}
