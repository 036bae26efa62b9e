// The module sqlite-quorum/async. index.d.ts describes the API, and README.md the parts.
'use strict';

const { createClient } = require('./client.js');
const { DatabaseError, classify } = require('./errors.js');
const { kyselyDialect } = require('./kysely.js');
const { retry } = require('./retry.js');

module.exports = { DatabaseError, classify, createClient, kyselyDialect, retry };
