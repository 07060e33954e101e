package storage

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"log/slog"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// Another program may delete files of a running store, and a cleanup job does so on all nodes at once. What the engine
// does depends on what is left:
//
//   - Without a WAL the memtables still have every write. A flush makes the store whole again.
//   - Without the manifest or the directory no start will find any further write, so the engine fails.
//   - Without another file the next start is refused. But new writes still reach the disk, and an open table can be
//     read. An exit would destroy what may be its last copy, so the engine only asks for a backup.

// fileCheckInterval is the time between two checks of all files. That costs a system call for each table.
const fileCheckInterval = 5 * time.Minute

// checkOpenLogs flushes if a WAL is missing, and fails the engine if the manifest is. It returns the engine's failure.
func (e *Engine) checkOpenLogs(m *pebble.Metrics) error {
	if name := e.fs.MissingManifest(); name != "" {
		e.fail(fmt.Errorf("the directory or its file %s was deleted or moved while the node ran; if it was moved, "+
			"move it back before you start the node", name))
		return e.failure()
	}
	name := e.fs.MissingWAL(e.db, m)
	if name == "" {
		return nil
	}
	e.cfg.Logger.Error("storage: another program has deleted or emptied a write-ahead log; its writes are being "+
		"saved from memory. The store's *.log files are data: exclude its directory from cleanup and log rotation",
		slog.String("file", e.fs.PathJoin(e.cfg.Dir, name)))
	return e.flush() // also on a full disk, which is when cleanup jobs run: the reserve and the ballast are for this
}

// reportMissingFile logs an error if a file other than the logs is missing.
func (e *Engine) reportMissingFile() {
	name := e.fs.MissingTable(e.db)
	if _, err := e.fs.Stat(e.fs.PathJoin(e.cfg.Dir, formatFileName)); errors.Is(err, iofs.ErrNotExist) {
		name = formatFileName
	}
	if name != "" {
		e.cfg.Logger.Error("storage: another program has deleted a file of the store, which cannot be opened without "+
			"it. Take a backup before you stop any node, and then replace this store",
			slog.String("file", e.fs.PathJoin(e.cfg.Dir, name)))
	}
}
