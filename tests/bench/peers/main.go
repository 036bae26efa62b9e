// Other systems in the benchmarks: nodes and clients of Canonical's dqlite, and clients of etcd.
//
//	peers dqlite-node ADDRESS DIRECTORY [LEADER]   a node; with LEADER it joins as a voter
//	peers dqlite ADDRESS                           a client of the cluster that this node belongs to
//	peers client ADDRESS                           the same client, with a cluster of this project
//	peers etcd ADDRESS                             a client of this member
//
// A client takes the commands `sql TEXT` (not for etcd) and `load ...` (see load.go) on standard input, and answers each
// with one line. A node or client prints a line when it is ready, and ends with its standard input.
package main

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
)

// system is a database or key-value store that is measured.
type system interface {
	connect() session
	// turn is held during a transaction of these statements.
	turn(statements string) sync.Locker
	query(text string) string
}

// session is one thread's connection.
type session interface {
	// prepare parses a statement, whose parameters attempt fills in.
	prepare(text string) step
	// rollback ends a transaction that was refused halfway.
	rollback()
	close()
}

// step runs one statement. It is refused if another writer blocks it.
type step func(body []byte, key int64) (refused bool)

// noTurn is for transactions that need not wait for each other.
type noTurn struct{}

func (noTurn) Lock()   {}
func (noTurn) Unlock() {}

func must(err error, what string) {
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", what, err)
		os.Exit(1)
	}
}

func serve(target system) {
	input := bufio.NewReader(os.Stdin)
	fmt.Println(0)
	for {
		line, err := input.ReadString('\n')
		if err == io.EOF {
			return
		}
		must(err, "standard input")
		command, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch command {
		case "sql":
			fmt.Println(target.query(rest))
		case "load":
			fmt.Println(runLoad(target, rest))
		default:
			must(fmt.Errorf("%q", line), "unknown command")
		}
	}
}

func main() {
	arguments := append(os.Args[1:], "", "", "", "")
	switch arguments[0] {
	case "dqlite-node":
		runDqliteNode(arguments[1], arguments[2], arguments[3])
	case "dqlite":
		serve(openDqlite(arguments[1], new(sync.Mutex)))
	case "client":
		serve(openDqlite(arguments[1], noTurn{}))
	case "etcd":
		serve(openEtcd(arguments[1]))
	default:
		must(fmt.Errorf("%q", os.Args[1:]), "expected dqlite-node, dqlite, client or etcd")
	}
}
