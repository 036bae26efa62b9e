// A cluster node in one static Go program. It stores each line of its input as a note, and prints the number of notes.
//
//	go mod init notes && go mod tidy
//	go build -ldflags "-extldflags '-static -lm'"
//	./notes 'file:notes.db?vfs=dqlite&listen=10.0.0.1&join=10.0.0.1,10.0.0.2,10.0.0.3&tls=cluster.key'
package main

// #cgo pkg-config: sqlite-quorum
// #include <sqlite_quorum.h>
import "C"

import (
	"bufio"
	"database/sql"
	"fmt"
	"log"
	"os"

	_ "github.com/mattn/go-sqlite3"
)

func addNote(database *sql.DB, text string) (count int, err error) {
	if _, err = database.Exec("CREATE TABLE IF NOT EXISTS note(text); INSERT INTO note VALUES(?)", text); err != nil {
		return 0, err
	}
	err = database.QueryRow("SELECT count(*) FROM note").Scan(&count)
	return count, err
}

// SQLite's message is general, such as "disk I/O error". dqlite_last_error() adds the cause.
func withCause(failure error, database *sql.DB) string {
	var cause sql.NullString
	_ = database.QueryRow("SELECT dqlite_last_error()").Scan(&cause)
	return fmt.Sprintf("%v: %s", failure, cause.String)
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: notes URI")
	}

	if C.dqlite_register() != 0 {
		var cause *C.char
		C.sqlite3_dqlite_init(nil, &cause, nil)
		log.Fatal("cannot register dqlite: ", C.GoString(cause))
	}

	database, err := sql.Open("sqlite3", os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	// The first connection starts the node. Any other connection knows the cause if that fails.
	if err := database.Ping(); err != nil {
		other, _ := sql.Open("sqlite3", ":memory:")
		log.Fatal(withCause(err, other))
	}

	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if count, err := addNote(database, lines.Text()); err != nil {
			fmt.Println("error:", withCause(err, database))
		} else {
			fmt.Println(count)
		}
	}

	// A Go program exits without running C exit handlers. Without this call, the other nodes would see a crash.
	if _, err := database.Exec("SELECT dqlite_stop()"); err != nil {
		log.Fatal(err)
	}
}
