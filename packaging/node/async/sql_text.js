// Reads from the text of a statement the facts that node:sqlite does not report.
'use strict';

const COMMENT = String.raw`--[^\n]*|/\*[^]*?(?:\*/|$)`;
const NAME = String.raw`[\w$\u0080-\uffff]+`;
const TOKEN = new RegExp(String.raw`${COMMENT}|'[^']*'|"[^"]*"|\x60[^\x60]*\x60|\[[^\]]*\]|(\?\d*|[:@$#]${NAME})|${NAME}`, 'g');
const BLANK = new RegExp(String.raw`[\s;]+|${COMMENT}`, 'y');

/**
 * Returns the text after all blanks, comments and semicolons at its beginning.
 * @param {string} sql
 */
function skipBlanks(sql) {
  let start = 0;
  for (BLANK.lastIndex = 0; BLANK.test(sql);) start = BLANK.lastIndex;
  return sql.slice(start);
}

/**
 * True only if the statement cannot change a database. It is false for some reads, which are then handled like writes.
 * @param {string} sql
 */
function onlyReads(sql) {
  const text = skipBlanks(sql);
  if (/dqlite_(exec|query|replace|drop)/i.test(text)) return false;
  if (/^(select|values|explain)\b/i.test(text)) return true;
  return /^with\b/i.test(text) && !/\b(insert|update|delete|replace)\b/i.test(text);
}

/**
 * Returns the parameters of a statement that SQLite has accepted, in SQLite's order. One without a name is undefined.
 * @param {string} sql
 */
function parametersOf(sql) {
  /** @type {(string | undefined)[]} */
  const parameters = [];
  for (const [, parameter] of sql.matchAll(TOKEN)) {
    if (parameter === undefined) continue;

    if (parameter.startsWith('?')) {
      const number = parameter === '?' ? parameters.length + 1 : Number(parameter.slice(1));
      while (parameters.length < number) parameters.push(undefined);
    } else if (!parameters.includes(parameter)) {
      parameters.push(parameter);
    }
  }
  return parameters;
}

exports.onlyReads = onlyReads;
exports.parametersOf = parametersOf;
exports.skipBlanks = skipBlanks;
