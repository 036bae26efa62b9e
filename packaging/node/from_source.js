// The script that npm runs in a clone. It builds the binaries, except on systems that open plain files, which may have no shell or compiler.
'use strict';

const { spawnSync } = require('node:child_process');

const { system } = require('./plain.js');
const platform = require('./platform.js');

if (system === undefined) {
  const build = spawnSync('packaging/from_source.sh', ['build/npm', `packaging/node/built/${platform}`], { stdio: 'inherit' });
  if (build.error) throw build.error;
  process.exitCode = build.status ?? 1; // a signal leaves no status
}
