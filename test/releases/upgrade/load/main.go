package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// patience bounds every operation and every wait. Only a failure uses it up.
const patience = time.Minute

// load is the state that all workers share.
type load struct {
	store    store
	name     string
	ledger   ledger
	began    time.Time
	stopped  atomic.Bool
	noLeases atomic.Bool // gets take the place of operations on leases

	mu     sync.Mutex
	report report
}

// report counts since the start.
type report struct {
	Operations     int
	ByKind         map[string]int
	Events         int // of the watch
	Seconds        float64
	LongestSeconds float64 // of one operation
}

func main() {
	endpoints := flag.String("endpoints", "", "`ADDRESSES` of nodes, host:port,host:port,...")
	name := flag.String("name", "load", "`PREFIX` of all keys")
	etcd := flag.Bool("etcd", false, "use etcd's client")
	certs := flag.String("certs", "", "`FILES` of etcd's client: authority,certificate,key")
	workers := flag.Int("workers", 4, "run `N` operations at once")
	rate := flag.Float64("rate", 0, "run `N` operations a second; 0: as many as the cluster serves")
	flag.Parse()
	open := openNative
	if *etcd {
		open = func(endpoints []string) (store, error) { return openEtcd(endpoints, *certs) }
	}
	s, err := open(strings.Split(*endpoints, ","))
	check("connecting", err)
	l := &load{store: s, name: *name, report: report{ByKind: map[string]int{}}}
	l.run(*workers, *rate, os.Stdin)
}

// check ends the command if err is not nil.
func check(what string, err error) {
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s: %s: %v\n", time.Now().Format(time.RFC3339Nano), what, err)
		os.Exit(1)
	}
}

// within calls f with a deadline.
func within(f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	return f(ctx)
}

func (l *load) run(workers int, rate float64, requests io.Reader) {
	check("opening the session", within(l.openSession))
	go func() { check("the watch", l.store.watch(l.prefix(), l.ledger.observe)) }()
	var interval time.Duration
	if rate > 0 {
		interval = time.Duration(float64(workers) / rate * float64(time.Second))
	}
	l.began = time.Now()
	var working sync.WaitGroup
	for id := range workers {
		working.Go(func() { newWorker(l, id).run(interval) })
	}
	for lines := bufio.NewScanner(requests); lines.Scan(); {
		if l.noLeases.Store(lines.Text() == "no leases"); l.noLeases.Load() {
			continue
		}
		check("waiting for operations", l.awaitEveryKind())
		check("the session", within(l.checkSession))
		check("reporting", json.NewEncoder(os.Stdout).Encode(l.currentReport()))
	}
	l.stopped.Store(true)
	working.Wait()
	last := l.currentReport()
	check("the session", within(l.checkSession))
	check("the last comparison", within(l.compare))
	last.Events = l.ledger.events()
	check("reporting", json.NewEncoder(os.Stdout).Encode(last))
}

// prefix begins the keys that are watched. Keys with a lease lie outside, because their deletion has no
// revision that a caller learns.
func (l *load) prefix() string { return l.name + "/" }

func (l *load) sessionKey() string { return l.name + "-session" }

func (l *load) openSession(ctx context.Context) error {
	id, err := l.store.openSession(ctx, func(err error) { check("the session", err) })
	if err == nil {
		_, err = l.store.put(ctx, l.sessionKey(), l.name, id)
	}
	return err
}

func (l *load) checkSession(ctx context.Context) error {
	return expect(ctx, l.store, l.sessionKey(), func(v version) bool { return v.value == l.name })
}

func (l *load) count(kind string, took time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.report.Operations++
	l.report.ByKind[kind]++
	l.report.LongestSeconds = max(l.report.LongestSeconds, took.Seconds())
}

func (l *load) currentReport() report {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.report
	r.ByKind, r.Events, r.Seconds = maps.Clone(r.ByKind), l.ledger.events(), time.Since(l.began).Seconds()
	return r
}

// awaitEveryKind returns when each kind of operation has succeeded again, and the watch has delivered again.
func (l *load) awaitEveryKind() error {
	before := l.currentReport()
	return within(func(ctx context.Context) error {
		return await(ctx, func() bool {
			now := l.currentReport()
			return now.Events > before.Events && !slices.ContainsFunc(operations, func(o operation) bool { return now.ByKind[o.kind] == before.ByKind[o.kind] })
		})
	})
}

func await(ctx context.Context, reached func() bool) error {
	for ; !reached(); time.Sleep(5 * time.Millisecond) {
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	return nil
}

// compare checks the watch and the cluster's keys against the acknowledged writes. No worker runs.
func (l *load) compare(ctx context.Context) error {
	end := l.prefix() + "end"
	revision, err := l.store.put(ctx, end, "end", noLease)
	if err != nil {
		return err
	}
	l.ledger.acknowledge(end, version{"end", revision})
	if err := await(ctx, func() bool { return l.ledger.reached(revision) }); err != nil {
		return fmt.Errorf("the watch has not reached revision %d: %w", revision, err)
	}
	stored, err := l.store.scan(ctx, l.prefix())
	if err != nil {
		return err
	}
	return errors.Join(l.ledger.compareEvents(), l.ledger.compareKeys(stored))
}
