// node keyed.cjs DRIVER SESSIONS: runs each session on a new connection, and prints its last value or its error as JSON.
// A session is a file name, followed by steps. A step is SQL, or one of {key}, {rekey} and {load}.
const [driver, sessions] = process.argv.slice(2);
const Database = require(driver);

function run(database, step) {
  if (step.load) return void database.loadExtension(step.load);
  if (step.key) return void database.key(Buffer.from(step.key));
  if (step.rekey) return void database.rekey(Buffer.from(step.rekey));
  if (step.startsWith('SELECT')) return database.prepare(step).raw().all()[0][0];
  database.exec(step);
}

function outcome([file, ...steps]) {
  let database;
  try {
    // libSQL takes a key only as an option.
    const options = driver === 'libsql' && steps[0].key ? { encryptionKey: steps.shift().key } : {};
    database = new Database(file, options);
    return steps.map((step) => run(database, step)).pop() ?? 'ok';
  } catch (error) {
    return `error: ${error.message}`;
  } finally {
    database?.close();
  }
}

console.log(JSON.stringify(JSON.parse(sessions).map(outcome)));
