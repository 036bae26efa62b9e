// Runs a write with RETURNING through one call of database/sql:  calls FILE CALL SQL
package main

import (
	"database/sql"
	"fmt"
	"log"
	"os"

	_ "github.com/mattn/go-sqlite3"
)

func run(database *sql.DB, call string, statement string) error {
	var value int
	switch call {
	case "Exec":
		_, err := database.Exec(statement)
		return err
	case "QueryRow().Scan()":
		return database.QueryRow(statement).Scan(&value)
	}

	rows, err := database.Query(statement)
	if err != nil {
		return err
	}
	for rows.Next() {
	}
	return rows.Err()
}

func main() {
	database, err := sql.Open("sqlite3", os.Args[1])
	if err == nil {
		err = run(database, os.Args[2], os.Args[3])
	}
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("continued")
}
