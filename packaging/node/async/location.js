// Finds the file that a client's URL names.
'use strict';

const { resolve, sep } = require('node:path');
const { unescape } = require('node:querystring');
const { pathToFileURL } = require('node:url');

const plain = require('../plain.js');
const { toSql } = require('./arguments.js');
const { invalid } = require('./errors.js');

const URI = /^file:(?:\/\/[^/]*)?([^?#]*)(?:\?([^#]*))?/;

/**
 * Returns the path of the database, and a URL that names it even after the process has changed its directory.
 * @param {unknown} given
 */
function locate(given) {
  const url = toSql(given, "option 'url'");
  const [isUri, encodedPath = '', query = ''] = URI.exec(url) ?? [];
  if (!isUri && /^[a-z]{2,}:\/\//i.test(url)) throw invalid("option 'url'", 'a path or the result of uri(), because the client connects to no server');

  const path = isUri ? unescape(encodedPath) : url;
  const parameters = new URLSearchParams(query);
  if (path === '' || path === ':memory:' || parameters.get('mode') === 'memory' || parameters.get('vfs') === 'memdb') {
    throw invalid("option 'url'", 'a file, because each connection would have its own database in memory');
  }

  const hasDrive = isUri && sep === '\\' && /^\/[a-z]:/i.test(path);
  const file = resolve(hasDrive ? path.slice(1) : path);
  if (plain.system) {
    plain.checkParameters([...parameters]);
    plain.checkNoNode(file);
  }

  // resolve() removes '..' without regard to links, so its result only identifies the database, and is not opened.
  const isAbsolute = /^([\\/]|[a-z]:[\\/])/i.test(path);
  if (isAbsolute) return { file, url };
  const directory = process.cwd() + sep;
  return { file, url: isUri ? pathToFileURL(directory).href + url.slice('file:'.length) : directory + url };
}

exports.locate = locate;
