// A program that uses the Go driver of Canonical's dqlite through database/sql, as applications do. Each argument after
// the addresses is a scenario. The program prints "ok NAME" for it, or ends with the reason of its failure.
//
//	go_client 127.0.0.1:9001,127.0.0.1:9002 types prepared ...
//
// With CLIENT_KEY in the environment, the path of a file from dqlite_client_key(), it speaks TLS.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"database/sql"
	"fmt"
	"os"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/canonical/go-dqlite/client"
	"github.com/canonical/go-dqlite/driver"
)

var scenarios = map[string]func(*sql.DB) error{
	"types":        types,
	"prepared":     prepared,
	"transactions": transactions,
	"long":         longResult,
	"cancelled":    cancelled,
	"writers":      writers,
	"transfers":    transfers,
	"failover":     failover,
	"ledger":       ledger,
}

func main() {
	if err := run(strings.Split(os.Args[1], ","), os.Args[2:]); err != nil {
		fmt.Println("failed:", err)
		os.Exit(1)
	}
}

func run(addresses, names []string) error {
	store := client.NewInmemNodeStore()
	var nodes []client.NodeInfo
	for i, address := range addresses {
		nodes = append(nodes, client.NodeInfo{ID: uint64(i + 1), Address: address})
	}
	if err := store.Set(context.Background(), nodes); err != nil {
		return err
	}
	dial, err := dialer(os.Getenv("CLIENT_KEY"))
	if err != nil {
		return err
	}
	dqlite, err := driver.New(store, driver.WithDialFunc(dial))
	if err != nil {
		return err
	}
	sql.Register("dqlite", dqlite)
	db, err := sql.Open("dqlite", "app.db")
	if err != nil {
		return err
	}
	defer db.Close()
	for _, name := range names {
		if err := scenarios[name](db); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		fmt.Println("ok", name)
	}
	return nil
}

func dialer(key string) (client.DialFunc, error) {
	if key == "" {
		return client.DefaultDialFunc, nil
	}
	pem, err := os.ReadFile(key)
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(pem, pem)
	config := &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool(), ServerName: "dqlite"}
	config.RootCAs.AppendCertsFromPEM(pem)
	return client.DialFuncWithTLS(client.DefaultDialFunc, config), err
}

func expect(found, wanted interface{}) error {
	if reflect.DeepEqual(found, wanted) {
		return nil
	}
	return fmt.Errorf("found %#v, expected %#v", found, wanted)
}

func execAll(db *sql.DB, statements ...string) error {
	for _, statement := range statements {
		if _, err := db.Exec(statement); err != nil {
			return fmt.Errorf("%s: %w", statement, err)
		}
	}
	return nil
}

func types(db *sql.DB) error {
	if err := execAll(db, "CREATE TABLE types(i INTEGER, f FLOAT, s TEXT, b BLOB, t DATETIME, o BOOLEAN, n TEXT)"); err != nil {
		return err
	}
	moment := time.Date(2026, 1, 2, 3, 4, 5, 6000, time.UTC)
	if _, err := db.Exec("INSERT INTO types VALUES(?, ?, ?, ?, ?, ?, ?)", int64(-1)<<62, 0.1, "caf\u00e9", []byte{0, 1},
		moment, true, nil); err != nil {
		return err
	}
	var i int64
	var f float64
	var s string
	var b []byte
	var t time.Time
	var o bool
	var n sql.NullString
	if err := db.QueryRow("SELECT * FROM types").Scan(&i, &f, &s, &b, &t, &o, &n); err != nil {
		return err
	}
	if !t.Equal(moment) {
		return fmt.Errorf("found %s, expected %s", t, moment)
	}
	return expect([]interface{}{i, f, s, b, o, n.Valid}, []interface{}{int64(-1) << 62, 0.1, "caf\u00e9", []byte{0, 1}, true, false})
}

func prepared(db *sql.DB) error {
	if err := execAll(db, "CREATE TABLE prepared(id INTEGER PRIMARY KEY, x)"); err != nil {
		return err
	}
	insert, err := db.Prepare("INSERT INTO prepared(x) VALUES(?)")
	if err != nil {
		return err
	}
	defer insert.Close()
	for x := int64(1); x <= 100; x++ {
		result, err := insert.Exec(x * x)
		if err != nil {
			return err
		}
		id, _ := result.LastInsertId()
		changes, _ := result.RowsAffected()
		if err := expect([]int64{id, changes}, []int64{x, 1}); err != nil {
			return err
		}
	}
	find, err := db.Prepare("SELECT x FROM prepared WHERE id = ?")
	if err != nil {
		return err
	}
	defer find.Close()
	var x int64
	if err := find.QueryRow(7).Scan(&x); err != nil {
		return err
	}
	return expect(x, int64(49))
}

func transactions(db *sql.DB) error {
	if err := execAll(db, "CREATE TABLE transactions(x UNIQUE)"); err != nil {
		return err
	}
	for _, commits := range []bool{false, true} {
		tx, err := db.Begin()
		if err != nil {
			return err
		}
		if _, err := tx.Exec("INSERT INTO transactions VALUES(1)"); err != nil {
			return err
		}
		var count int
		if err := tx.QueryRow("SELECT count(*) FROM transactions").Scan(&count); err != nil {
			return err
		}
		if err := expect(count, 1); err != nil {
			return err
		}
		if commits {
			err = tx.Commit()
		} else {
			err = tx.Rollback()
		}
		if err != nil {
			return err
		}
	}
	_, err := db.Exec("INSERT INTO transactions VALUES(1)")
	failure, isFailure := err.(driver.Error)
	if !isFailure {
		return fmt.Errorf("a second row of the same value: %v", err)
	}
	return expect(failure.Code, 2067)
}

// longResult reads a result that has many messages, once to its end and once only the first row.
func longResult(db *sql.DB) error {
	const numbers = "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM c LIMIT 100000) SELECT x FROM c"
	rows, err := db.Query(numbers)
	if err != nil {
		return err
	}
	defer rows.Close()
	count := 0
	for rows.Next() {
		count++
	}
	if err := rows.Err(); err != nil {
		return err
	}
	for i := 0; i < 20; i++ {
		var x int
		if err := db.QueryRow(numbers).Scan(&x); err != nil {
			return err
		}
	}
	return expect(count, 100000)
}

// cancelled cancels a statement, and the driver gives its connection up. The statement must not run on, or the next
// writer would wait for it.
func cancelled(db *sql.DB) error {
	if err := execAll(db, "CREATE TABLE cancelled(x)"); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
	defer cancel()
	_, err := db.ExecContext(ctx, "INSERT INTO cancelled WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM c) "+
		"SELECT max(x) FROM c")
	if err == nil {
		return fmt.Errorf("an endless statement ended")
	}
	return execAll(db, "INSERT INTO cancelled VALUES(1)")
}

// writers writes on many connections at the same time.
func writers(db *sql.DB) error {
	const count, each = 100, 10
	if err := execAll(db, "CREATE TABLE writers(x)"); err != nil {
		return err
	}
	errors := make(chan error, count)
	var ready, all sync.WaitGroup
	ready.Add(count)
	all.Add(count)
	for i := 0; i < count; i++ {
		go func(i int) {
			defer all.Done()
			connection, err := db.Conn(context.Background())
			ready.Done()
			ready.Wait()
			for x := 0; x < each && err == nil; x++ {
				_, err = connection.ExecContext(context.Background(), "INSERT INTO writers VALUES(?)", i*each+x)
			}
			if err != nil {
				errors <- err
				return
			}
			connection.Close()
		}(i)
	}
	all.Wait()
	select {
	case err := <-errors:
		return err
	default:
	}
	var found int
	if err := db.QueryRow("SELECT count(DISTINCT x) FROM writers").Scan(&found); err != nil {
		return err
	}
	return expect(found, count*each)
}

// transfers writes while leadership is transferred: the driver finds the new leader, and its caller sees no error.
func transfers(db *sql.DB) error {
	return writeWhileAsked(db, "transfers", func(err error) bool { return false })
}

// failover writes while the leader is killed. The driver does not tell the outcome of the interrupted statement, so it
// is retried.
func failover(db *sql.DB) error {
	return writeWhileAsked(db, "failover", func(err error) bool { return true })
}

// writeWhileAsked writes rows until a line arrives on standard input. All acknowledged rows must be there.
func writeWhileAsked(db *sql.DB, table string, mayRepeat func(error) bool) error {
	if err := execAll(db, "CREATE TABLE "+table+"(x UNIQUE)"); err != nil {
		return err
	}
	var isOver int32
	go func() {
		fmt.Scanln()
		atomic.StoreInt32(&isOver, 1)
	}()
	fmt.Println("writing")
	acknowledged := 0
	for atomic.LoadInt32(&isOver) == 0 {
		_, err := db.Exec("INSERT INTO "+table+" VALUES(?)", acknowledged)
		if failure, isFailure := err.(driver.Error); isFailure && failure.Code == 2067 {
			err = nil // the first attempt had taken effect
		}
		if err == nil {
			acknowledged++
		} else if !mayRepeat(err) {
			return fmt.Errorf("row %d: %w", acknowledged, err)
		}
	}
	var found int
	if err := db.QueryRow("SELECT count(*) FROM " + table).Scan(&found); err != nil {
		return err
	}
	return expect(found, acknowledged)
}
