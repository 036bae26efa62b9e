// Runs a write with RETURNING through one call of rusqlite:  calls FILE CALL SQL
use rusqlite::{Connection, Result, Row};

fn main() -> Result<()> {
    let words: Vec<String> = std::env::args().collect();
    let database = Connection::open(&words[1])?;
    let first_column = |row: &Row| row.get::<_, i64>(0);
    let mut statement = database.prepare(&words[3])?;
    match words[2].as_str() {
        "query_row" => drop(statement.query_row([], first_column)?),
        "query_one" => drop(statement.query_one([], first_column)?),
        _ => drop(statement.query_map([], first_column)?.collect::<Result<Vec<_>>>()?),
    }
    println!("continued");
    Ok(())
}
