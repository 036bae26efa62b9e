// Runs each line of its input as SQL, and responds with one line: "ok" and the first column of the rows, or "error" and the cause.
//
//	session FILE
package main

import (
	"bufio"
	"database/sql"
	"fmt"
	"log"
	"os"

	_ "github.com/mattn/go-sqlite3"
)

func respond(database *sql.DB, statement string) (string, error) {
	rows, err := database.Query(statement)
	if err != nil {
		return "", err
	}
	defer rows.Close()
	response := "ok"
	for rows.Next() {
		var value string
		if err := rows.Scan(&value); err != nil {
			return "", err
		}
		response += " " + value
	}
	return response, rows.Err()
}

func main() {
	database, err := sql.Open("sqlite3", os.Args[1]+"?_journal_mode=WAL")
	if err != nil {
		log.Fatal(err)
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if response, err := respond(database, lines.Text()); err != nil {
			fmt.Println("error", err)
		} else {
			fmt.Println(response)
		}
	}
}
