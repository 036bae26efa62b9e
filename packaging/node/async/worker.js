// The program of a worker. It answers requests in order, each on the connection of the client that has sent it.
'use strict';

const { parentPort } = require('node:worker_threads');

const { toFailure } = require('./errors.js');
const { Session } = require('./session.js');

/** @import { Answer, Request } from './messages.js' */

/** @type {Map<number, Session>} by the ID of the client */
const sessions = new Map();

/**
 * @param {Request} request
 * @returns {Answer}
 */
function answer([clientId, action, argument, settings]) {
  if (settings) sessions.set(clientId, new Session(settings));
  const session = sessions.get(clientId);
  if (action === 'close') sessions.delete(clientId);

  try {
    return [session?.[action](/** @type {never} */ (argument))];
  } catch (error) {
    return [undefined, toFailure(error)];
  }
}

parentPort?.on('message', (request) => parentPort?.postMessage(answer(request)));
