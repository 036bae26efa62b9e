// ESLint's recommended rules for all JavaScript of the tree. The script `check` runs it from the root.
'use strict';

const js = require('@eslint/js');
const globals = require('globals');

// These files are older than the linter. Remove one from the list when you rewrite it.
const NOT_LINTED = [
  'examples/languages/notes{.js,_better_sqlite3.mjs,_bun.mjs}',
  'packaging/node/*.{js,mjs}',
  'tests/bench/framework_queue.cjs',
  'tests/integration/languages/unchanged/{keyed.cjs,session.mjs}',
  'tests/integration/servers/applications/app.mjs',
  'tests/packages/{api.cjs,node.mjs,portable_calls.cjs}',
];

module.exports = [
  { ignores: ['build/', 'build-*/', ...NOT_LINTED] },
  js.configs.recommended,
  { languageOptions: { globals: globals.nodeBuiltin } },
  { files: ['**/*.cjs', 'packaging/node/**/*.js'], languageOptions: { sourceType: 'commonjs', globals: globals.node } },
];
