package main

import (
	"database/sql"
	"errors"
	"fmt"
	"io"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/canonical/go-dqlite/driver"
)

// outcome is what a writer was told of its rows.
type outcome int

const (
	written outcome = iota // no error: each row is there once
	refused                // certainly not written
	open                   // unknown: no row is there twice
	wholly                 // unknown: all rows are there once, or none is
)

const (
	writerCount  = 16
	rowsAtOnce   = 3
	pauseOfWrite = 2 * time.Millisecond
	unknownCode  = 10 // SQLITE_IOERR: the transaction may have been committed
)

// entry is one request or one transaction. Its rows are first, first+1, ...
type entry struct {
	first, count int64
	told         outcome
	why          string
}

// ledger runs many writers until a line arrives on standard input. They write in all ways in which applications do.
// Every row has a number of its own without a constraint, so a statement that runs twice leaves its row twice.
func ledger(db *sql.DB) error {
	if err := execAll(db, "CREATE TABLE ledger(x INTEGER)"); err != nil {
		return err
	}
	insert, err := db.Prepare("INSERT INTO ledger VALUES(?)")
	if err != nil {
		return err
	}
	defer insert.Close()
	ways := []func(first int64) entry{
		func(first int64) entry {
			_, err := db.Exec("INSERT INTO ledger VALUES(?)", first)
			return judged(first, 1, err)
		},
		func(first int64) entry { return writeTogether(db, first) },
		func(first int64) entry { return writeTransaction(db, first) },
		func(first int64) entry {
			_, err := insert.Exec(first)
			return judged(first, 1, err)
		},
	}
	var isOver int32
	var next int64
	var all sync.WaitGroup
	entries := make([][]entry, writerCount)
	all.Add(writerCount)
	fmt.Println("writing")
	for i := 0; i < writerCount; i++ {
		go func(i int) {
			defer all.Done()
			for atomic.LoadInt32(&isOver) == 0 {
				first := atomic.AddInt64(&next, rowsAtOnce)
				entries[i] = append(entries[i], ways[i%len(ways)](first))
				time.Sleep(pauseOfWrite)
			}
		}(i)
	}
	fmt.Scanln()
	atomic.StoreInt32(&isOver, 1)
	all.Wait()
	found, err := countEach(db)
	if err != nil {
		return err
	}
	return audit(entries, found)
}

func judged(first, count int64, err error) entry {
	if err == nil {
		return entry{first, count, written, ""}
	}
	told := open
	if failure, isFailure := err.(driver.Error); isFailure && failure.Code != unknownCode && count == 1 {
		told = refused
	}
	return entry{first, count, told, describe(err)}
}

func describe(err error) string {
	if errors.Is(err, io.EOF) {
		return "cut off: " + err.Error()
	}
	if failure, isFailure := err.(driver.Error); isFailure {
		return fmt.Sprintf("%d %s", failure.Code, failure.Message)
	}
	return err.Error()
}

// writeTogether sends several statements in one request. Each is a transaction of its own.
func writeTogether(db *sql.DB, first int64) entry {
	const one = "INSERT INTO ledger VALUES(?);"
	_, err := db.Exec(strings.Repeat(one, rowsAtOnce), first, first+1, first+2)
	return judged(first, rowsAtOnce, err)
}

func writeTransaction(db *sql.DB, first int64) entry {
	tx, err := db.Begin()
	if err != nil {
		return entry{first, rowsAtOnce, refused, describe(err)}
	}
	for x := first; x < first+rowsAtOnce; x++ {
		if _, err := tx.Exec("INSERT INTO ledger VALUES(?)", x); err != nil {
			tx.Rollback()
			return entry{first, rowsAtOnce, refused, describe(err)}
		}
	}
	if err := tx.Commit(); err != nil {
		return entry{first, rowsAtOnce, wholly, describe(err)}
	}
	return entry{first, rowsAtOnce, written, ""}
}

func countEach(db *sql.DB) (map[int64]int, error) {
	rows, err := db.Query("SELECT x, count(*) FROM ledger GROUP BY x")
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	found := map[int64]int{}
	for rows.Next() {
		var x int64
		var count int
		if err := rows.Scan(&x, &count); err != nil {
			return nil, err
		}
		found[x] = count
	}
	return found, rows.Err()
}

func audit(entries [][]entry, found map[int64]int) error {
	var faults []string
	reasons := map[string]int{}
	rows := 0
	for _, each := range entries {
		for _, entry := range each {
			if fault := entry.fault(found); fault != "" {
				faults = append(faults, fault)
			}
			if entry.told == written {
				rows += int(entry.count)
			} else {
				reasons[entry.why]++
			}
		}
	}
	fmt.Println(rows, "rows written")
	var lines []string
	for why, count := range reasons {
		lines = append(lines, fmt.Sprintf("%d times: %s", count, why))
		if strings.HasPrefix(why, "cut off") {
			faults = append(faults, fmt.Sprintf("%d requests were %s", count, why))
		}
	}
	sort.Strings(lines)
	for _, line := range lines {
		fmt.Println(line)
	}
	if len(faults) > 0 {
		return fmt.Errorf("%d faults, such as %s", len(faults), strings.Join(faults[:min(len(faults), 5)], "; "))
	}
	return nil
}

// fault returns what is wrong with the rows of this entry; empty if nothing is.
func (e entry) fault(found map[int64]int) string {
	lowest, highest := 2, 0
	for x := e.first; x < e.first+e.count; x++ {
		if found[x] < lowest {
			lowest = found[x]
		}
		if found[x] > highest {
			highest = found[x]
		}
	}
	isGood := map[outcome]bool{
		written: lowest == 1 && highest == 1,
		refused: highest == 0,
		open:    highest <= 1,
		wholly:  highest <= 1 && lowest == highest,
	}[e.told]
	if isGood {
		return ""
	}
	return fmt.Sprintf("row %d is there %d to %d times (%q)", e.first, lowest, highest, e.why)
}

func min(a, b int) int {
	if a < b {
		return a
	}
	return b
}
