// Runs SQL and prints the first column of its rows:  query FILE SQL
package main

import (
	"database/sql"
	"fmt"
	"log"
	"os"

	_ "github.com/mattn/go-sqlite3"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	database, err := sql.Open("sqlite3", os.Args[1])
	check(err)
	rows, err := database.Query(os.Args[2])
	check(err)
	for rows.Next() {
		var value string
		check(rows.Scan(&value))
		fmt.Println(value)
	}
	check(rows.Err())
}
