package storage

import (
	"bytes"
	"errors"
	"fmt"
	iofs "io/fs"
	"slices"
	"strconv"
	"strings"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/storage/internal/disk"
)

// Nothing brings back what a store deletes. A replica that a recovery has removed may hold writes
// that the recovered replica lacks. So before its data is deleted, the whole store is set aside: a
// copy is made in a folder of its own, from which `kiloraft debug restore` writes them back. The same goes for a
// replica in quarantine.
//
// The copy consists of hard links to Pebble's files, which never change, and of a copy of the WAL up to its
// last sync (disk.WALFS.Open). It takes next to no space at first. As compactions replace the store's files, it grows
// up to the size that the store had. Nothing but an operator deletes it.
//
// A copy has the identity, the votes and the logs of a time that is over. A node that ran on it
// would vote twice. Its format file says what it is, and Open refuses it without Config.SetAside.

const (
	// setAsideDir is the subfolder of the store's folder for the copies, which have numbers.
	setAsideDir = "set-aside"
	// setAsideTemp ends the name of an incomplete copy.
	setAsideTemp = ".tmp"
)

var (
	// ErrSetAside: the directory is the copy of a store, on which no node may run.
	ErrSetAside = errors.New("this is a copy of a store from before replicas were removed; `kiloraft debug restore` reads it")
	// ErrNotSetAside: the directory is no copy, and Config.SetAside asks for one.
	ErrNotSetAside = errors.New("this is not a copy that a node has set aside; these are in the folder set-aside of its store")
)

// SetAside makes a copy of the store and returns its folder. The copy has all that was committed
// before the call, and is complete and durable when SetAside returns without an error. An error
// leaves the store as it is: try again later. SetAside blocks on the disk.
func (e *Engine) SetAside() (dir string, err error) {
	// The copy of the WAL is as large as all memtables, at most.
	space := spaceCheck{engine: e, memtables: diskReserveMemtables + memtablesMax}
	if err := space.write(1); err != nil {
		return "", err
	}
	parent := e.fs.PathJoin(e.cfg.Dir, setAsideDir)
	if err := makeDirectory(e.fs, parent); err != nil {
		return "", err
	}
	numbers, err := e.setAsideNumbers()
	if err != nil {
		return "", err
	}
	next := 1
	if len(numbers) > 0 {
		next = numbers[len(numbers)-1] + 1
	}
	dir = e.fs.PathJoin(parent, strconv.Itoa(next))
	if err := e.fs.RemoveAll(dir + setAsideTemp); err != nil { // of an attempt that has failed
		return "", err
	}
	e.raising.Lock()
	defer e.raising.Unlock()
	if err := e.syncWAL(); err != nil {
		return "", err
	}
	synced := e.fs.Recorder.Current() // the copy has at least that much of each log
	e.fs.Copying.Store(true)
	defer e.fs.Copying.Store(false)
	if err := e.db.Checkpoint(dir + setAsideTemp); err != nil {
		return "", fmt.Errorf("set the store aside: %w", err)
	}
	if e.gate.IsActive(clusterversion.V3) {
		if err := writeSyncedFile(e.fs, e.fs.PathJoin(dir+setAsideTemp, disk.SyncedFileName), bytes.NewReader(disk.AppendSyncedLengths(nil, synced))); err != nil {
			return "", err
		}
	}
	if err := writeFormatFile(e.fs, dir+setAsideTemp, formatFile{storeSetAside, e.gate.State().Minimum}); err != nil {
		return "", err
	}
	if err := e.fs.Rename(dir+setAsideTemp, dir); err != nil {
		return "", err
	}
	return dir, syncDirectory(e.fs, parent)
}

// setAsideNumbers returns the numbers of all complete copies in ascending order.
func (e *Engine) setAsideNumbers() (numbers []int, err error) {
	names, err := e.fs.List(e.fs.PathJoin(e.cfg.Dir, setAsideDir))
	if errors.Is(err, iofs.ErrNotExist) {
		return nil, nil
	}
	for _, name := range names {
		if n, err := strconv.Atoi(name); err == nil {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	return numbers, err
}

// removeIncompleteCopies removes what a crash has left of a copy.
func (e *Engine) removeIncompleteCopies() error {
	parent := e.fs.PathJoin(e.cfg.Dir, setAsideDir)
	names, err := e.fs.List(parent)
	if errors.Is(err, iofs.ErrNotExist) {
		return nil
	}
	for _, name := range names {
		if strings.HasSuffix(name, setAsideTemp) {
			err = errors.Join(err, e.fs.RemoveAll(e.fs.PathJoin(parent, name)))
		}
	}
	return err
}

// setAsideSize is the size of the copies with the given numbers.
type setAsideSize struct {
	numbers []int
	bytes   uint64
}

// SetAsideCopies returns how many copies of the store there are, and an upper bound of the disk
// space that they take. The space is only read again when copies were added or removed.
func (e *Engine) SetAsideCopies() (copies int, bytes uint64) {
	numbers, err := e.setAsideNumbers()
	if err != nil || len(numbers) == 0 {
		return 0, 0
	}
	if known := e.copies.Load(); known != nil && slices.Equal(known.numbers, numbers) {
		return len(numbers), known.bytes
	}
	size := setAsideSize{numbers: numbers}
	seen := make(map[string]bool) // Pebble never gives two tables or blob files the same name
	for _, n := range numbers {
		dir := e.fs.PathJoin(e.cfg.Dir, setAsideDir, strconv.Itoa(n))
		names, _ := e.fs.List(dir)
		for _, name := range names {
			info, err := e.fs.Stat(e.fs.PathJoin(dir, name))
			if err != nil || seen[name] {
				continue
			}
			seen[name] = strings.HasSuffix(name, ".sst") || disk.IsBlobFile(name)
			size.bytes += uint64(info.Size())
		}
	}
	e.copies.Store(&size)
	return len(numbers), size.bytes
}
