// A client for the database of notes.py. It uses the Go driver of Canonical's dqlite, which finds the leader automatically.
//
//	notes HOST:PORT[,HOST:PORT...] [TEXT]
//
// It adds TEXT as a note, if given, and prints all notes. The addresses can be those of any members.
// It uses no TLS, so run notes.py on 127.0.0.1, as the same user and without --tls.
package main

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/canonical/go-dqlite/client"
	"github.com/canonical/go-dqlite/driver"
)

func open(addresses []string) (*sql.DB, error) {
	nodes := client.NewInmemNodeStore()
	var known []client.NodeInfo
	for _, address := range addresses {
		known = append(known, client.NodeInfo{Address: address})
	}
	if err := nodes.Set(context.Background(), known); err != nil {
		return nil, err
	}
	dqlite, err := driver.New(nodes)
	if err != nil {
		return nil, err
	}
	sql.Register("dqlite", dqlite)
	return sql.Open("dqlite", "notes.db")
}

func main() {
	if len(os.Args) < 2 {
		log.Fatal("usage: notes HOST:PORT[,HOST:PORT...] [TEXT]")
	}
	database, err := open(strings.Split(os.Args[1], ","))
	if err != nil {
		log.Fatal(err)
	}
	if len(os.Args) > 2 {
		if _, err := database.Exec("INSERT INTO note(text, at) VALUES(?, datetime('now'))", os.Args[2]); err != nil {
			log.Fatal(err)
		}
	}
	notes, err := database.Query("SELECT id, text, at FROM note ORDER BY id")
	if err != nil {
		log.Fatal(err)
	}
	defer notes.Close()
	for notes.Next() {
		var id int
		var text, at string
		if err := notes.Scan(&id, &text, &at); err != nil {
			log.Fatal(err)
		}
		fmt.Println(id, at, text)
	}
	if err := notes.Err(); err != nil {
		log.Fatal(err)
	}
}
