package storage

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/codec"
)

// A store has two cluster versions. The minimum is in the format file, where it keeps older binaries
// out. The active version is a record, which does not exist at version 1.

// Gate returns the cluster versions of the store. Only RaiseMinimum and RaiseActive change them.
func (e *Engine) Gate() *clusterversion.Gate { return e.gate }

// pebbleFormat returns Pebble's format for a store with the given minimum. pebble.Open ratchets a
// database to whatever format it is given, which would keep older binaries out.
func pebbleFormat(minimum clusterversion.Version) pebble.FormatMajorVersion {
	entry, known := clusterversion.Lookup(minimum)
	if !known {
		panic(fmt.Sprintf("storage: cluster version %d is not known", minimum))
	}
	return pebble.FormatMajorVersion(entry.PebbleFormat)
}

// RaiseMinimum makes the store's minimum at least v, for good: binaries that do not support v refuse
// the store from then on. It blocks on the disk, and calls must not overlap. After an error
// the store may or may not be raised, and the gate is not; call it again.
func (e *Engine) RaiseMinimum(v clusterversion.Version) error {
	state := e.gate.State()
	if v <= state.Minimum {
		return nil
	}
	if _, known := clusterversion.Lookup(v); !known || v > state.Newest {
		return &clusterversion.TooOldError{Newest: state.Newest, Minimum: v}
	}
	e.raising.Lock()
	defer e.raising.Unlock()
	// The format file goes first. After a crash Open ratchets Pebble to what the file says.
	if err := writeFormatFile(e.cfg.FS, e.cfg.Dir, formatFile{storeReady, v}); err != nil {
		return fmt.Errorf("raising the store to cluster version %d: %w", v, err)
	}
	if err := e.db.RatchetFormatMajorVersion(pebbleFormat(v)); err != nil {
		return fmt.Errorf("raising the store to cluster version %d: %w", v, err)
	}
	e.gate.Raise(v, clusterversion.V1)
	return nil
}

// RaiseActive makes the store's active version at least v, which must not be above its minimum. done is
// called when that is durable and the gate has it, perhaps before RaiseActive returns. An error means
// that the engine has failed. Calls must not overlap.
func (e *Engine) RaiseActive(v clusterversion.Version, done func()) error {
	state := e.gate.State()
	if v > state.Minimum {
		panic(fmt.Sprintf("storage: cluster version %d is activated in a store with minimum %d", v, state.Minimum))
	}
	if v <= state.Active {
		done()
		return nil
	}
	b := e.NewBatch()
	b.set(activeVersionKey(), appendActiveVersion(nil, v))
	return e.CommitSync(b, 0, func() {
		e.gate.Raise(v, v)
		e.recordSyncs()
		done()
	})
}

// writeInitialVersion makes the active version of a new store durable. It precedes the format file's "ready", so a
// crash leaves no complete store below its initial version. An error means that the engine has failed.
func (e *Engine) writeInitialVersion(v clusterversion.Version) error {
	b := e.NewBatch()
	b.set(activeVersionKey(), appendActiveVersion(nil, v))
	if err := e.Commit(b); err != nil {
		return err
	}
	return e.syncWAL()
}

// recordSyncs begins to keep the file SYNCED, if the active version has it.
func (e *Engine) recordSyncs() {
	if e.gate.IsActive(clusterversion.V3) {
		e.fs.Recorder.Start(e.cfg.FS, e.cfg.Dir, e.cfg.Logger)
	}
	if e.live.hasPoints() {
		e.live.points.Start()
	}
}

// loadActiveVersion raises the gate to the stored active version.
func (e *Engine) loadActiveVersion() error {
	active, _, err := readRecord(e.db, activeVersionKey(), decodeActiveVersion)
	if minimum := e.gate.State().Minimum; err == nil && active > minimum {
		err = fmt.Errorf("cluster version %d is active in it, and its file %s says format %d; restore that file", active, formatFileName, storeFormat(minimum))
	}
	if err == nil {
		e.gate.Raise(clusterversion.V1, active)
	}
	return err
}

func appendActiveVersion(b []byte, v clusterversion.Version) []byte {
	return codec.AppendUvarints(append(b, recordFormat), uint64(v))
}

func decodeActiveVersion(b []byte) (clusterversion.Version, error) {
	r := newReader(b)
	r.Format(recordFormat)
	v := clusterversion.FromNumber(r.Uvarint())
	return v, r.Done()
}
