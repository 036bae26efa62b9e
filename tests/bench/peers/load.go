package main

// Runs the loads of ../load.h on systems with Go clients. That file describes a load and its answer.

import (
	"fmt"
	"math/rand"
	"sort"
	"strconv"
	"strings"
	"sync"
	"time"
)

// longestPause is the longest pause before another attempt, as in ../load.cc.
const longestPause = time.Millisecond

type figures struct {
	done, refused, atOnce int
	times                 []time.Duration
}

type repeated struct {
	do    step
	times int
}

type worker struct {
	figures
	session session
	turn    sync.Locker
	steps   []repeated
	body    []byte
	keys    int64
	random  *rand.Rand
}

func newWorker(target system, size int, statements string, keys int64) *worker {
	w := &worker{
		session: target.connect(),
		turn:    target.turn(statements),
		body:    make([]byte, size),
		keys:    keys,
		random:  rand.New(rand.NewSource(rand.Int63())),
	}
	for _, text := range strings.Split(statements, ";") {
		text = strings.TrimSpace(text)
		times := 1
		if first, rest, _ := strings.Cut(text, " "); first != "" && first[0] >= '0' && first[0] <= '9' {
			times, _ = strconv.Atoi(first)
			text = rest
		}
		w.steps = append(w.steps, repeated{w.session.prepare(text), times})
	}
	return w
}

// attempt runs the whole transaction. It returns false if another writer blocked it.
func (w *worker) attempt() bool {
	w.turn.Lock()
	defer w.turn.Unlock()
	for _, step := range w.steps {
		for i := 0; i < step.times; i++ {
			w.random.Read(w.body)
			if step.do(w.body, w.random.Int63n(w.keys)+1) {
				if len(w.steps) > 1 {
					w.session.rollback()
				}
				return false
			}
		}
	}
	return true
}

func (w *worker) workUntil(end time.Time) {
	for begin := time.Now(); begin.Before(end); {
		refused := 0
		done := w.attempt()
		for !done && time.Now().Before(end) {
			refused++
			time.Sleep(time.Duration(w.random.Int63n(int64(longestPause))))
			done = w.attempt()
		}
		now := time.Now()
		w.times = append(w.times, now.Sub(begin))
		w.refused += refused
		if done && now.Before(end) {
			w.done++
			if refused == 0 {
				w.atOnce++
			}
		}
		begin = now
	}
}

func summary(workers []*worker) string {
	var all figures
	for _, one := range workers {
		all.done += one.done
		all.refused += one.refused
		all.atOnce += one.atOnce
		all.times = append(all.times, one.times...)
	}
	sort.Slice(all.times, func(i, j int) bool { return all.times[i] < all.times[j] })
	count := len(all.times)
	us := func(i int) float64 { return float64(all.times[i]) / 1000 }
	return fmt.Sprint(all.done, all.refused, all.atOnce, us(count/2), us(count*99/100), us(count-1))
}

func runLoad(target system, load string) string {
	parts := strings.Split(load, "|")
	milliseconds, err := strconv.Atoi(strings.TrimSpace(parts[0]))
	must(err, "milliseconds")
	keys, _ := strconv.ParseInt(target.query("SELECT max(id) FROM t"), 10, 64)
	if keys < 1 {
		keys = 1
	}
	var groups [][]*worker
	for _, part := range parts[1:] {
		fields := strings.SplitN(strings.TrimSpace(part), " ", 3)
		threads, _ := strconv.Atoi(fields[0])
		size, _ := strconv.Atoi(fields[1])
		var group []*worker
		for i := 0; i < threads; i++ {
			group = append(group, newWorker(target, size, fields[2], keys))
		}
		groups = append(groups, group)
	}
	var working sync.WaitGroup
	end := time.Now().Add(time.Duration(milliseconds) * time.Millisecond)
	for _, group := range groups {
		for _, w := range group {
			working.Add(1)
			go func(w *worker) {
				defer working.Done()
				w.workUntil(end)
			}(w)
		}
	}
	working.Wait()
	var answers []string
	for _, group := range groups {
		answers = append(answers, summary(group))
		for _, w := range group {
			w.session.close()
		}
	}
	return strings.Join(answers, " ")
}
