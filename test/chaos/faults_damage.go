package main

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// openTimeout is how long a node may take to open its store or to refuse it.
	openTimeout = 30 * time.Second
	// A node logs one of these at each start.
	storeIsOpen    = "the store is open"
	storeIsDamaged = "the store is damaged"
)

// damages change the content of a log. at lies in the part that was written. nil stands for a file that is gone.
var damages = []struct {
	what  string
	apply func(content []byte, at int) []byte
}{
	{"has a flipped bit at", flipBit},
	{"has a flipped bit at", flipBit},
	{"has 4 KiB of zeros from", func(b []byte, at int) []byte { clear(b[at:min(at+4096, len(b))]); return b }},
	{"is cut off at", func(b []byte, at int) []byte { return b[:at] }},
	{"is deleted, whose content reached beyond", func([]byte, int) []byte { return nil }},
}

func flipBit(b []byte, at int) []byte {
	b[at] ^= 1 << (at % 8)
	return b
}

// damageLog kills a node and damages its newest WAL or its manifest. If the damage is beyond the last sync, the
// node starts. Otherwise it must refuse the store at every start, and joins as a new member. A node that starts
// without a write that it has acknowledged is found out by the others and ends by itself, which fails the run.
func damageLog(nem *nemesis, rnd *rand.Rand) (string, func() error, error) {
	return nem.harmStore(rnd, nem.startOrReplace, func(n *node) (string, error) {
		what, err := damageStore(n.Store, rnd)
		return fmt.Sprintf("node %d gets SIGKILL, and %s", n.number, what), err
	})
}

// damageStore damages a log of a store, half of the time near its end.
func damageStore(store string, rnd *rand.Rand) (what string, err error) {
	pattern := "*.log"
	if rnd.IntN(5) == 0 {
		pattern = "MANIFEST-*"
	}
	paths, err := filepath.Glob(filepath.Join(store, pattern))
	if err != nil {
		return "", err
	}
	for _, path := range slices.Backward(paths) { // the numbers have equal lengths
		content, err := os.ReadFile(path)
		if err != nil {
			return "", err
		}
		written := writtenBytes(filepath.Base(path), content)
		if written == 0 {
			continue
		}
		at := rnd.IntN(written)
		if rnd.IntN(2) == 0 {
			at = written - 1 - rnd.IntN(min(written, 2000))
		}
		damage := damages[rnd.IntN(len(damages))]
		what = fmt.Sprintf("its %s %s byte %d of %d", filepath.Base(path), damage.what, at, written)
		if content = damage.apply(content, at); content == nil {
			return what, os.Remove(path)
		}
		return what, os.WriteFile(path, content, 0o600)
	}
	return "has no log yet", nil
}

// writtenBytes returns the length of the log in a file. A WAL is followed by zeros, or by an older one.
func writtenBytes(name string, content []byte) int {
	number, err := strconv.ParseUint(strings.TrimSuffix(name, ".log"), 10, 32)
	if err != nil {
		return len(content)
	}
	// The header of a chunk has the length of its data at byte 4, and the WAL's number at byte 7.
	const blockBytes, headerBytes = 32 << 10, 19
	end := 0
	for at := 0; at+headerBytes <= len(content) && binary.LittleEndian.Uint32(content[at+7:]) == uint32(number); {
		at += headerBytes + int(binary.LittleEndian.Uint16(content[at+4:]))
		end = min(at, len(content))
		if left := blockBytes - at%blockBytes; left < headerBytes {
			at += left
		}
	}
	return end
}

// startOrReplace starts a node whose store may be damaged. If the node refuses it, it gets an empty one.
func (nem *nemesis) startOrReplace(n *node) error {
	n.allowExit(true)
	opened, err := nem.opensStore(n)
	if err != nil {
		return err
	}
	if opened {
		nem.logf("%-10s node %d has lost no synced write", "", n.number)
		if n.allowExit(false); !n.Running() {
			return fmt.Errorf("node %d has opened its store and ended:\n%s", n.number, n.Tail(15))
		}
		return nil
	}
	if opened, err = nem.opensStore(n); opened {
		err = fmt.Errorf("node %d refuses its store once, and opens it at the next start", n.number)
	}
	if err != nil {
		return err
	}
	nem.logf("%-10s node %d refuses its store, and joins as a new one", "", n.number)
	if err := empty(n.Store); err != nil {
		return err
	}
	return nem.rejoin(n)
}

// opensStore starts a node, and reports whether it opens its store, or ends because that is damaged.
func (nem *nemesis) opensStore(n *node) (bool, error) {
	before, err := os.Stat(n.LogFile)
	if err = errors.Join(err, nem.start(n)); err != nil {
		return false, err
	}
	for deadline := time.Now().Add(openTimeout); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		running := n.Running()
		log, err := os.ReadFile(n.LogFile)
		if err != nil {
			return false, err
		}
		switch log = log[before.Size():]; {
		case bytes.Contains(log, []byte(storeIsOpen)):
			return true, nil
		case running:
		case bytes.Contains(log, []byte(storeIsDamaged)):
			return false, nil
		default:
			return false, fmt.Errorf("node %d ends, and does not say %q:\n%s", n.number, storeIsDamaged, n.Tail(15))
		}
	}
	return false, fmt.Errorf("node %d neither opens nor refuses its store in %v", n.number, openTimeout)
}
