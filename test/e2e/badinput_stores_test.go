package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/client"
)

// storedKeys is the number of keys in the stores that are damaged.
const storedKeys = 300

// lastValue marks the last acknowledged write in the WAL.
const lastValue = "the last acknowledged write"

func storedValue(i int) string { return fmt.Sprintf("value %d %s", i, strings.Repeat("v", 1000)) }

// damagedStores returns starts of nodes on stores with damaged files. If no acknowledged write is
// affected, the node must start and return all keys. Otherwise it must either refuse to start,
// with the folder in the message, or return errors for the affected keys. It must never return a
// wrong value.
func damagedStores(t *testing.T) (cases []badInput) {
	logged, flushed := createStores(t)
	damaged := func(name, store string, expected outcome, damage func(dir string) error) {
		cases = append(cases, badInput{"a store with " + name, func(s *server) error { return checkDamagedStore(s.t, store, expected, damage) }})
	}
	damaged("junk after its WAL", logged, starts, changeLog(func(b []byte) []byte { return append(b, bytes.Repeat([]byte("junk"), 100)...) }))
	damaged("zeros after its WAL", logged, starts, changeLog(func(b []byte) []byte { return append(b, make([]byte, 64<<10)...) }))
	// The WAL may end with a write of the node itself that was never synced, and a node starts without that one.
	damaged("a WAL that ends within the last acknowledged write", logged, refuses, changeLog(func(b []byte) []byte { return b[:bytes.Index(b, []byte(lastValue))] }))
	damaged("a flipped byte in the middle of its WAL", logged, refuses, changeLog(func(b []byte) []byte { b[len(b)/2] ^= 0x40; return b }))
	damaged("a hole in the middle of its WAL", logged, refuses, changeLog(func(b []byte) []byte { clear(b[len(b)/2 : len(b)/2+8<<10]); return b }))
	damaged("a flipped byte in its manifest", flushed, refuses, changeLast("MANIFEST-*", func(b []byte) []byte { b[20] ^= 0x40; return b }))
	damaged("an empty manifest", flushed, refuses, changeLast("MANIFEST-*", func([]byte) []byte { return nil }))
	damaged("a manifest of junk", flushed, refuses, changeLast("MANIFEST-*", func(b []byte) []byte { return bytes.Repeat([]byte{0xa5}, len(b)) }))
	damaged("no manifest", flushed, refuses, removeAll("MANIFEST-*"))
	damaged("no format file", flushed, refuses, removeAll("KILORAFT"))
	damaged("a format file of junk", flushed, refuses, changeLast("KILORAFT", func([]byte) []byte { return []byte("junk") }))
	damaged("half a format file", flushed, refuses, changeLast("KILORAFT", func(b []byte) []byte { return b[:len(b)/2] }))
	damaged("a format file of a later version", flushed, refuses, changeLast("KILORAFT", func([]byte) []byte { return []byte("kiloraft store, format 99, ready\n") }))
	damaged("no SST", flushed, refuses, removeAll("*.sst"))
	damaged("SSTs that are cut short", flushed, startsOrRefuses, changeAll("*.sst", func(b []byte) []byte { return b[:len(b)/2] }))
	damaged("SSTs with flipped bytes", flushed, startsOrRefuses, changeAll("*.sst", func(b []byte) []byte {
		for i := 100; i < len(b)-100; i += 5000 {
			b[i] ^= 1
		}
		return b
	}))
	damaged("a flipped byte in one SST", flushed, startsOrRefuses, changeLast("*.sst", func(b []byte) []byte { b[len(b)/3] ^= 1; return b }))
	damaged("an incomplete snapshot", flushed, starts, func(dir string) error {
		incoming := filepath.Join(dir, "incoming")
		return errors.Join(os.MkdirAll(incoming, 0o700), os.WriteFile(filepath.Join(incoming, "2-1-0.sst"), []byte("half"), 0o600))
	})
	return cases
}

// createStores returns a store whose data is in its WAL, and one whose data is in SSTs.
func createStores(t *testing.T) (logged, flushed string) {
	t.Helper()
	c := startCluster(t, 1, 2)
	cl := c.client()
	for i := range storedKeys {
		if _, err := cl.Put(t.Context(), fmt.Appendf(nil, "k%04d", i), []byte(storedValue(i))); err != nil {
			t.Fatal(err)
		}
	}
	// The text is there twice, because a block of the WAL may end within one copy.
	if _, err := cl.Put(t.Context(), []byte("tail"), []byte(lastValue+lastValue)); err != nil {
		t.Fatal(err)
	}
	c.Nodes[0].Kill()
	logged = c.copyStoppedStore(c.Nodes[0], "logged")
	c.Nodes[0].start() // replays the WAL and flushes
	c.waitHealthy()
	c.Nodes[0].signal(syscall.SIGTERM)
	return logged, c.copyStoppedStore(c.Nodes[0], "flushed")
}

// outcome is what a node on a damaged store must do.
type outcome int

const (
	starts          outcome = iota // and returns all keys
	refuses                        // to start
	startsOrRefuses                // and returns errors for keys that are damaged
)

// checkDamagedStore damages a copy of a store and starts a node on it. It returns an error unless
// the outcome is the expected one.
func checkDamagedStore(t *testing.T, store string, expected outcome, damage func(dir string) error) error {
	p := newProcess(t, "a node with a damaged store", filepath.Join(t.TempDir(), "damaged-store"), []string{freePorts(t, 1)[0], ""}, "--insecure")
	if err := os.CopyFS(p.Store, os.DirFS(store)); err != nil {
		return err
	}
	if err := os.Chmod(p.Store, 0o700); err != nil {
		return err
	}
	if err := damage(p.Store); err != nil {
		return err
	}
	p.start()
	defer p.Kill()
	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
	defer cancel()
	exited := p.Process().Ended()
	go func() { // ends the reads if the node exits
		select {
		case <-exited:
			cancel()
		case <-ctx.Done():
		}
	}()
	lost, err := readStoredKeys(ctx, p.Address)
	select {
	case <-exited:
		log := p.Tail(100)
		switch {
		case expected == starts:
			return fmt.Errorf("the node did not start: %s", log)
		case p.Process().State().ExitCode() != 1 || !strings.Contains(log, filepath.Base(p.Store)):
			return fmt.Errorf("exit code %d: %s", p.Process().State().ExitCode(), log)
		case strings.Contains(log, "goroutine "):
			return fmt.Errorf("the message shows internals: %s", log)
		}
		return nil
	default:
	}
	switch {
	case expected == refuses:
		return fmt.Errorf("the node has started; %d keys cannot be read: %v", lost, err)
	case expected == starts && (err != nil || lost > 0):
		return fmt.Errorf("%d keys cannot be read: %v", lost, err)
	case lost == 0 && err == nil || lost > 0:
		return nil // all keys, or errors for some
	}
	return err
}

// readStoredKeys reads the keys of createStores, and returns how many reads have failed, at most
// 3. It returns an error if a key is absent or has a wrong value.
func readStoredKeys(ctx context.Context, address string) (lost int, err error) {
	cl, err := client.Open(ctx, client.Options{Endpoints: []string{address}})
	if err != nil {
		return 0, err
	}
	defer cl.Close()
	for i := range storedKeys {
		one, cancel := context.WithTimeout(ctx, 8*time.Second)
		kv, err := cl.Get(one, fmt.Appendf(nil, "k%04d", i))
		cancel()
		switch {
		case errors.Is(err, client.ErrNotFound):
			return lost, fmt.Errorf("key %d is absent", i)
		case ctx.Err() != nil:
			return lost, ctx.Err()
		case err != nil:
			if lost++; lost == 3 {
				return lost, nil // each failed read takes up to 8 s
			}
		case string(kv.Value) != storedValue(i):
			return lost, fmt.Errorf("key %d has a wrong value of %d bytes", i, len(kv.Value))
		}
	}
	return lost, nil
}

func forEachFile(dir, pattern string, do func(path string) error) error {
	paths, err := filepath.Glob(filepath.Join(dir, pattern))
	if err == nil && len(paths) == 0 {
		err = fmt.Errorf("there is no %s in %s", pattern, dir)
	}
	for _, path := range paths {
		err = errors.Join(err, do(path))
	}
	return err
}

func rewrite(path string, change func([]byte) []byte) error {
	b, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return os.WriteFile(path, change(b), 0o600)
}

// changeAll returns a function that changes all files of a store that match a pattern.
func changeAll(pattern string, change func([]byte) []byte) func(dir string) error {
	return func(dir string) error {
		return forEachFile(dir, pattern, func(path string) error { return rewrite(path, change) })
	}
}

// changeLast is changeAll for the last file alone, and for the last WAL above 1000 bytes.
func changeLast(pattern string, change func([]byte) []byte) func(dir string) error {
	return func(dir string) error {
		last := ""
		err := forEachFile(dir, pattern, func(path string) error {
			info, err := os.Stat(path)
			if err == nil && info.Size() > 1000 || !strings.HasSuffix(path, ".log") {
				last = path
			}
			return err
		})
		return errors.Join(err, rewrite(last, change))
	}
}

// changeLog changes the end of the last WAL. The file may go on with zeros, which were written ahead.
func changeLog(change func([]byte) []byte) func(dir string) error {
	return changeLast("*.log", func(b []byte) []byte {
		end := len(bytes.TrimRight(b, "\x00"))
		return append(change(bytes.Clone(b[:end])), b[end:]...)
	})
}

func removeAll(pattern string) func(dir string) error {
	return func(dir string) error { return forEachFile(dir, pattern, os.Remove) }
}
