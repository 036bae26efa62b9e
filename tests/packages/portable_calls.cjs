// Like portable_calls.py, for Node.js and Bun.
const { load, uri } = require('sqlite-quorum');

const READ_WRITE_CREATE_URI = 0x46;

function open(name) {
  if (process.versions.bun) return new (require('bun:sqlite').Database)(name, READ_WRITE_CREATE_URI);
  return new (require('node:sqlite').DatabaseSync)(name, { allowExtension: true });
}

function call(name, file, parameters) {
  if (name === 'uri') return uri(file, parameters);
  if (name === 'load') {
    load(open(':memory:'), parameters);
    return 'loaded';
  }
  load(open(':memory:'));
  open(uri(file, parameters)).exec('CREATE TABLE t AS SELECT 7 AS x');
  return 'written';
}

const answers = [];
for (const [name, file, parameters, variables] of JSON.parse(process.argv[2])) {
  Object.assign(process.env, variables);
  try {
    answers.push(call(name, file, parameters));
  } catch (error) {
    answers.push(error.message);
  }
  for (const variable of Object.keys(variables)) delete process.env[variable];
}
console.log(JSON.stringify(answers));
