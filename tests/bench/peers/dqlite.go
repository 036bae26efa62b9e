package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"

	"github.com/canonical/go-dqlite"
	"github.com/canonical/go-dqlite/client"
	"github.com/canonical/go-dqlite/driver"
)

var background = context.Background()

func quiet(client.LogLevel, string, ...interface{}) {}

func runDqliteNode(address, directory, leader string) {
	id := uint64(dqlite.BootstrapID)
	if leader != "" {
		id = dqlite.GenerateID(address)
	}
	node, err := dqlite.New(id, address, directory, dqlite.WithBindAddress(address))
	must(err, "a node of dqlite")
	must(node.Start(), "starting a node of dqlite")
	if leader != "" {
		cluster, err := client.New(background, leader)
		must(err, leader)
		must(cluster.Add(background, client.NodeInfo{ID: id, Address: address, Role: client.Voter}), "joining")
		cluster.Close()
	}
	fmt.Println("ready")
	io.Copy(io.Discard, os.Stdin)
}

type dqliteSystem struct {
	database *sql.DB
	writing  sync.Locker
}

func openDqlite(address string, writing sync.Locker) system {
	store := client.NewInmemNodeStore()
	must(store.Set(background, []client.NodeInfo{{Address: address}}), address)
	registered, err := driver.New(store, driver.WithLogFunc(quiet))
	must(err, "the driver of dqlite")
	sql.Register("dqlite", registered)
	database, err := sql.Open("dqlite", "bench")
	must(err, "a database of dqlite")
	return dqliteSystem{database, writing}
}

func (s dqliteSystem) query(text string) string {
	if !strings.HasPrefix(text, "SELECT") {
		_, err := s.database.Exec(text)
		must(err, text)
		return ""
	}
	var value sql.NullString
	must(s.database.QueryRow(text).Scan(&value), text)
	return value.String
}

func (s dqliteSystem) connect() session {
	connection, err := s.database.Conn(background)
	must(err, "a connection to dqlite")
	return &dqliteSession{connection: connection}
}

// turn makes writers wait for each other, which is the best that an application can do. A node refuses a second writer
// at once, whatever busy time-out is set; clients that only try again do half as much, and some nothing for seconds.
func (s dqliteSystem) turn(statements string) sync.Locker {
	if strings.HasPrefix(statements, "SELECT") {
		return noTurn{}
	}
	return s.writing
}

type dqliteSession struct {
	connection *sql.Conn
	statements []*sql.Stmt
}

func (s *dqliteSession) prepare(text string) step {
	if !strings.Contains(text, "?") {
		return func([]byte, int64) bool {
			_, err := s.connection.ExecContext(background, text)
			return isRefused(err, text)
		}
	}
	statement, err := s.connection.PrepareContext(background, text)
	must(err, text)
	s.statements = append(s.statements, statement)
	arguments := func(body []byte, key int64) []interface{} {
		if strings.Contains(text, "?2") {
			return []interface{}{body, key}
		}
		return []interface{}{body}
	}
	if strings.HasPrefix(text, "SELECT") {
		return func(body []byte, key int64) bool {
			var value []byte
			return isRefused(statement.QueryRow(arguments(body, key)...).Scan(&value), text)
		}
	}
	return func(body []byte, key int64) bool {
		_, err := statement.Exec(arguments(body, key)...)
		return isRefused(err, text)
	}
}

func (s *dqliteSession) rollback() {
	// A refused COMMIT has ended the transaction already, so there is none to roll back.
	s.connection.ExecContext(background, "ROLLBACK")
}

func (s *dqliteSession) close() {
	for _, statement := range s.statements {
		statement.Close()
	}
	s.connection.Close()
}

func isRefused(err error, text string) bool {
	var failure driver.Error
	if errors.As(err, &failure) && failure.Code&0xff == driver.ErrBusy {
		return true
	}
	must(err, text)
	return false
}
