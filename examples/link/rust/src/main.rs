//! A cluster node in Rust. It stores each line of its input as a note, and prints the number of notes.
//!
//!     cargo run -- 'file:notes.db?vfs=dqlite&listen=10.0.0.1&join=10.0.0.1,10.0.0.2,10.0.0.3&tls=cluster.key'

use rusqlite::Connection;
use std::error::Error;
use std::os::raw::c_int;

extern "C" {
    fn dqlite_register() -> c_int;
}

fn add_note(database: &Connection, text: &str) -> rusqlite::Result<i64> {
    database.execute("CREATE TABLE IF NOT EXISTS note(text)", [])?;
    database.execute("INSERT INTO note VALUES(?)", [text])?;
    database.query_row("SELECT count(*) FROM note", [], |row| row.get(0))
}

/// SQLite's message is general, such as "disk I/O error". dqlite_last_error() adds the cause.
fn with_cause(error: rusqlite::Error, database: &Connection) -> String {
    let cause: rusqlite::Result<String> = database.query_row("SELECT dqlite_last_error()", [], |row| row.get(0));
    format!("{}: {}", error, cause.unwrap_or_default())
}

fn main() -> Result<(), Box<dyn Error>> {
    let uri = std::env::args().nth(1).ok_or("usage: notes URI")?;

    let code = unsafe { dqlite_register() };
    if code != 0 {
        return Err(format!("cannot register dqlite: SQLite error {}", code).into());
    }

    let database = match Connection::open(uri) {
        Ok(database) => database,
        // Any connection knows the cause of a failed open.
        Err(error) => return Err(with_cause(error, &Connection::open_in_memory()?).into()),
    };

    for line in std::io::stdin().lines() {
        match add_note(&database, &line?) {
            Ok(count) => println!("{}", count),
            Err(error) => println!("error: {}", with_cause(error, &database)),
        }
    }
    Ok(())
}
