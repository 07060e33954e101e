package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"log/slog"
	"math"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/storage/internal/disk"
)

// Another program may delete files of a running store, and a cleanup job does so on all nodes at once. What the engine
// does depends on what is left:
//
//   - Without a WAL the memtables still have every write. A flush makes the store whole again.
//   - Pebble's marker files, the lock and the format file hold only what the engine knows. It recreates them.
//   - Without the manifest no start will find any further write, so the engine fails. It first saves the open file.
//   - The directory may only be renamed, and a restart would then create an empty store in its place. So the engine
//     fails only after directoryAbsenceMax, or at a stop. Until then, writes and whatever needs a path wait
//     (disk.DirectoryFS).
//   - Without a table, or with an emptied manifest, the next start is refused. But the engine can still read its open
//     files. An exit would destroy what may be the last copy, so the engine only asks for a backup.

const (
	// directoryAbsenceMax is also the interval at which etcd looks for its directory.
	directoryAbsenceMax = 30 * time.Second
	directoryPause      = 50 * time.Millisecond
	// A check of all files costs a system call for each. So the time between two checks is fileCheckPause for each
	// file, up to fileCheckInterval. A loss is logged once in fileCheckInterval.
	fileCheckPause    = 100 * time.Millisecond
	fileCheckInterval = 5 * time.Minute
)

// errDirectoryAbsent is not an iofs.ErrNotExist, which Pebble would take for corruption.
var errDirectoryAbsent = errors.New("the directory was deleted or moved while the node ran; if it was moved, " +
	"move it back before you start the node")

// fileChecks schedules the checks of a running store.
type fileChecks struct {
	absentSince time.Duration // when the directory was first missed; 0 while it is in place
	tablesDueAt time.Duration
}

// run makes the checks that are due. It returns errDirectoryAbsent or the engine's failure.
func (c *fileChecks) run(e *Engine, m *pebble.Metrics, now time.Duration) error {
	err := e.checkOpenLogs(m)
	e.directory.Absent.Store(errors.Is(err, errDirectoryAbsent))
	switch {
	case !errors.Is(err, errDirectoryAbsent):
		c.absentSince = 0
	case c.absentSince == 0:
		c.absentSince = now
		e.cfg.Logger.Error("storage: the store's directory was deleted or moved; the node will exit unless you "+
			"move it back or link to it", slog.String("directory", e.cfg.Dir),
			slog.Duration("limit", directoryAbsenceMax))
	case now-c.absentSince >= directoryAbsenceMax:
		e.fail(err)
	}
	if err != nil || now < c.tablesDueAt {
		return err
	}
	files := m.Total().TablesCount + int64(m.BlobFiles.LiveCount)
	c.tablesDueAt = now + min(time.Duration(files)*fileCheckPause, fileCheckInterval)
	reported := e.reportMissingFile()
	if reported {
		c.tablesDueAt = now + fileCheckInterval
	}
	return nil
}

// awaitDirectory is disk.DirectoryFS.Await. It looks for the manifest, because a copy of the directory must not be
// written. It needs its own limit: the caller may hold a lock of Pebble for which fileChecks waits.
func (e *Engine) awaitDirectory() (wasAbsent bool, err error) {
	for began := time.Now(); e.fs.MissingManifest() != ""; time.Sleep(directoryPause) {
		wasAbsent = true
		if time.Since(began) >= directoryAbsenceMax || e.isStopping() {
			e.fail(errDirectoryAbsent)
		}
		if err := e.failure(); err != nil {
			return true, err
		}
	}
	return wasAbsent, nil
}

func (e *Engine) isStopping() bool {
	select {
	case <-e.cfg.Stopping:
		return true
	default:
		return false
	}
}

// checkOpenLogs repairs what the next start needs, and fails the engine if the manifest is missing. It returns
// errDirectoryAbsent or the engine's failure.
func (e *Engine) checkOpenLogs(m *pebble.Metrics) error {
	if name := e.fs.MissingManifest(); name != "" {
		if e.fs.IsAbsent(".") || e.fs.MissingManifest() == "" { // the directory may have returned in between
			return errDirectoryAbsent
		}
		advice := e.saveManifest(name)
		e.fail(fmt.Errorf("the directory or its file %s was deleted or moved while the node ran; %s", name, advice))
		return e.failure()
	}
	e.recreateFiles()
	name := e.fs.MissingWAL(e.db, m)
	if name == "" {
		return nil
	}
	e.cfg.Logger.Error("storage: another program has deleted, emptied or replaced a write-ahead log; its writes are "+
		"being saved from memory. The store's *.log files are data: exclude its directory from cleanup and log "+
		"rotation", slog.String("file", e.fs.PathJoin(e.cfg.Dir, name)))
	return e.flush() // also on a full disk, which is when cleanup jobs run: the reserve and the ballast are for this
}

// saveManifest gives the content of the open manifest its name back, and returns advice for the operator. If another
// file has taken the name, both are kept.
func (e *Engine) saveManifest(name string) (advice string) {
	content, ok := e.fs.OpenManifest()
	if !ok {
		return "if it was moved, move it back before you start the node"
	}
	fs, path := e.cfg.FS, e.fs.PathJoin(e.cfg.Dir, name)
	err := writeSyncedFile(fs, path+".saved", content)
	advice = "the original has been saved as " + name + ".saved; rename it to " + name + " and start the node again"
	if err == nil && e.fs.IsAbsent(name) {
		advice, err = "the file has been restored, so start the node again", fs.Rename(path+".saved", path)
	}
	if err = errors.Join(err, syncDirectory(fs, e.cfg.Dir)); err != nil {
		return "it could not be restored: " + err.Error()
	}
	return advice
}

// newTableFile is a table or a blob file that is being written. It may stay empty until the end of a flush, so a job
// that deletes empty files takes it.
type newTableFile struct {
	vfs.File
	engine *Engine
	path   string
	failed bool // a write has failed, so Pebble will not use the file
}

// Write implements vfs.File.
func (f *newTableFile) Write(p []byte) (int, error) {
	n, err := f.File.Write(p)
	f.failed = f.failed || err != nil
	return n, err
}

// Close implements vfs.File. It recreates the file if that was deleted, before the manifest names it.
func (f *newTableFile) Close() error {
	e, fs := f.engine, f.engine.cfg.FS
	_, err := e.awaitDirectory()
	if _, statErr := fs.Stat(f.path); err == nil && !f.failed && errors.Is(statErr, iofs.ErrNotExist) {
		content := io.NewSectionReader(f.File, 0, math.MaxInt64)
		err = errors.Join(writeSyncedFile(fs, f.path, content), syncDirectory(fs, fs.PathDir(f.path)))
		e.logRecreated(fs.PathBase(f.path), err)
	}
	return errors.Join(err, f.File.Close())
}

// recreateFiles recreates marker files, the format file and the lock. After a failure the next check tries again.
func (e *Engine) recreateFiles() {
	fs, dir := e.cfg.FS, e.cfg.Dir
	for _, name := range e.fs.MissingMarkers() {
		err := writeSyncedFile(fs, fs.PathJoin(dir, name), strings.NewReader(""))
		e.logRecreated(name, errors.Join(err, syncDirectory(fs, dir)))
	}
	if e.fs.IsShorter(formatFileName, 1) && !e.cfg.SetAside {
		e.raising.Lock()
		e.logRecreated(formatFileName, writeFormatFile(fs, dir, formatFile{storeReady, e.gate.State().Minimum}))
		e.raising.Unlock()
	}
	if e.fs.IsAbsent(disk.LockFileName) {
		e.logRecreated(disk.LockFileName, e.fs.Relock())
	}
}

func (e *Engine) logRecreated(name string, err error) {
	file := slog.String("file", e.fs.PathJoin(e.cfg.Dir, name))
	if err != nil {
		e.cfg.Logger.Error("storage: cannot recreate a file that another program has deleted or emptied", file,
			slog.Any("error", err))
		return
	}
	e.cfg.Logger.Warn("storage: recreated a file that another program had deleted or emptied; exclude the store's "+
		"directory from cleanup jobs", file)
}

// reportMissingFile logs an error and returns true if a file is lost that cannot be recreated.
func (e *Engine) reportMissingFile() bool {
	name := cmp.Or(e.fs.EmptiedManifest(), e.fs.MissingTable(e.db))
	if name == "" || e.fs.IsAbsent(".") {
		return false
	}
	e.cfg.Logger.Error("storage: another program has deleted or emptied a file of the store, which cannot be opened "+
		"without it. Take a backup before you stop any node, and then replace this store",
		slog.String("file", e.fs.PathJoin(e.cfg.Dir, name)))
	return true
}

// restoreMarkers recreates the marker files that a store lacks when it is opened. Pebble deletes the tables that the
// manifest does not name. So only Config.AcceptLoss chooses a manifest that may be outdated, and it keeps all files.
func (e *Engine) restoreMarkers(found *pebble.DBDesc) error {
	if found.Exists && found.FormatMajorVersion != pebble.FormatDefault {
		return nil
	}
	fs, dir := e.cfg.FS, e.cfg.Dir
	names, err := fs.List(dir)
	if err != nil {
		return err
	}
	manifest, isCurrent, err := disk.NewestManifest(fs, dir, names)
	if err != nil || manifest == "" {
		return err // pebble.Open reports a store without a manifest
	}
	if !found.Exists && !isCurrent {
		if !e.cfg.AcceptLoss {
			return fmt.Errorf("marker.manifest.*: %w, and %s may be outdated", iofs.ErrNotExist, manifest)
		}
		e.cut = "marker.manifest.* was missing, and " + manifest + " was assumed to be current"
		if err := e.Condemn(e.cut + "; `kiloraft debug accept-loss` has not finished"); err != nil {
			return err
		}
		kept, err := keepFiles(fs, dir, names)
		if err != nil {
			return err
		}
		e.cut += ". " + kept + " has the files as they were"
	}
	if !found.Exists {
		err = disk.SetMarker(fs, dir, disk.ManifestMarker, manifest)
	}
	if err == nil && found.FormatMajorVersion == pebble.FormatDefault {
		err = disk.SetMarker(fs, dir, disk.FormatMarker, pebbleFormat(e.gate.State().Minimum).String())
	}
	e.logRecreated("marker.*", err)
	return err
}
