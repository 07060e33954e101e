package storage

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage/internal/disk"
)

// blobUpkeep does three things for tables and blob files that Pebble does not begin by itself.
//
// # Tables that keep large values
//
// Pebble ingests no blob files, so the tables of a snapshot or a restore hold all values, as do those from before cluster version 4. Once
// such a table meets one with references, its compactions copy the values from table to table. An excise leaves another kind
// of table behind: the values of its lost part count as garbage, but no rewrite of their blob files drops them.
//
// So a pass over all tables follows each start, once version 4 is active, snapshots and restores. It waits until these have
// ceased, because a node that catches up has no time to spare. Each step compacts a run of such tables. Pebble compacts a table
// of the last level only if a newer one overlaps it, so the step first deletes a key that never exists from each. A table of
// one key has no room for that, and gets one on either side. If Pebble drops these on their way down, the table waits for the
// next compaction of its neighbours.
//
// # Small tables
//
// A restore ingests a table for each log entry, so a million for a terabyte. Each takes memory, and a file descriptor
// while it is read. They lie in the last level, where only a write to their keys would have them compacted. So the
// pass also takes long runs of small tables there.
//
// # Garbage in a store without writes
//
// Pebble looks for a blob file to rewrite when a flush or a compaction ends. Files that are too young then would keep their
// garbage until the next write, and a full disk takes none. So a flush follows when they are old enough.
//
// mu is taken after Pebble's lock.
type blobUpkeep struct {
	policy *blobPolicy

	mu        sync.Mutex
	passAt    time.Time // when a pass is due; zero: never
	cursor    passCursor
	rewriteAt time.Time // when Pebble is to look for garbage again; zero: never
	targets   []uint64  // numbers of the tables that the current step compacts
	jobs      []int     // Pebble's compactions that have one of them
}

// passCursor is where the next step of a pass begins. Pebble's level 0 is left out: its tables are compacted soon.
type passCursor struct {
	level int
	key   []byte
}

// passStepBytes is the size of the tables from which a step takes no further one.
const passStepBytes = 256 << 20

const (
	// smallTableBytes is above the table of one restored entry, and far below the size at which a compaction ends one.
	smallTableBytes = shard.RestoreBytes * 3 / 2
	// smallRunMin is the number of small neighbours that are worth a compaction.
	smallRunMin = 8
	lastLevel   = len(pebble.Options{}.Levels) - 1
)

// listen subscribes to the events that upkeep follows.
func (u *blobUpkeep) listen(l *pebble.EventListener) {
	l.CompactionBegin, l.CompactionEnd = u.compactionBegins, u.compactionEnds
}

// schedulePass begins the pass anew, after a while.
func (u *blobUpkeep) schedulePass() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.passAt, u.cursor = time.Now().Add(3*u.policy.ageMin), passCursor{}
}

// scheduleRewrite is called when garbage may have grown, or may have become too much.
func (u *blobUpkeep) scheduleRewrite() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.rewriteAt = time.Now().Add(u.policy.ageMin)
}

func (u *blobUpkeep) compactionBegins(info pebble.CompactionInfo) {
	u.mu.Lock()
	defer u.mu.Unlock()
	isTarget := func(t pebble.TableInfo) bool { return slices.Contains(u.targets, uint64(t.FileNum)) }
	if slices.ContainsFunc(info.Input, func(l pebble.LevelInfo) bool { return slices.ContainsFunc(l.Tables, isTarget) }) {
		u.jobs = append(u.jobs, info.JobID)
		u.policy.separating.Store(int32(len(u.jobs)))
	}
}

func (u *blobUpkeep) compactionEnds(info pebble.CompactionInfo) {
	u.scheduleRewrite()
	u.mu.Lock()
	defer u.mu.Unlock()
	u.jobs = slices.DeleteFunc(u.jobs, func(job int) bool { return job == info.JobID })
	u.policy.separating.Store(int32(len(u.jobs)))
}

// due reports what is to be done now.
func (u *blobUpkeep) due() (pass, rewrite bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	now := time.Now()
	return !u.passAt.IsZero() && now.After(u.passAt), !u.rewriteAt.IsZero() && now.After(u.rewriteAt)
}

// SetDiskPressure says how far the disk is from low on space, 0, to full, 100. The fuller it is, the less garbage stays in blob files.
func (e *Engine) SetDiskPressure(percent int) {
	if before := e.blobs.diskPressure.Swap(int32(percent)); int32(percent) > before {
		e.upkeep.scheduleRewrite()
	}
}

// BlobsNeedUpkeep reports whether to call KeepUpBlobs. It does not block. A simulated engine needs none.
func (e *Engine) BlobsNeedUpkeep() bool {
	if e.cfg.Simulated || !e.blobs.enabled() {
		return false
	}
	pass, rewrite := e.upkeep.due()
	return pass || rewrite
}

// KeepUpBlobs moves some large values from tables to blob files, has garbage in these removed, and merges small tables.
// It blocks until it has compacted about 256 MiB or ctx ends. After an error the engine goes on, and a later call tries
// again. Calls must not overlap.
func (e *Engine) KeepUpBlobs(ctx context.Context) error {
	if err := e.failure(); err != nil || !e.diskHasRoomForFlush() {
		return err
	}
	pass, rewrite := e.upkeep.due()
	if rewrite {
		if err := e.resumeBlobRewrites(); err != nil {
			return err
		}
	}
	if pass {
		return e.stepPass(ctx)
	}
	return nil
}

// resumeBlobRewrites makes Pebble look for a blob file to rewrite, if there is too much garbage.
func (e *Engine) resumeBlobRewrites() error {
	e.upkeep.mu.Lock()
	e.upkeep.rewriteAt = time.Time{}
	e.upkeep.mu.Unlock()
	if blobGarbage(e.db.Metrics()) <= e.blobs.garbageRatio() {
		return nil
	}
	return e.flush()
}

// stepPass compacts the next run of tables, or ends the pass.
func (e *Engine) stepPass(ctx context.Context) error {
	u := &e.upkeep
	u.mu.Lock()
	passAt, cursor := u.passAt, u.cursor
	u.mu.Unlock()
	var run []tableFile
	err := disk.WithFiles(e.db, func(files disk.LSMFiles) error {
		run = nextRun(files.Tables, cursor)
		return nil
	})
	if err == nil && len(run) > 0 {
		err = e.compactRun(ctx, run)
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	switch {
	case err != nil || u.passAt != passAt: // the latter: a snapshot has come
	case len(run) == 0:
		u.passAt = time.Time{}
	default:
		u.cursor = passCursor{run[0].Level, run[len(run)-1].Last}
	}
	return err
}

// nextRun returns the first tables after a cursor that need a compaction and are neighbours in a level.
func nextRun(tables []disk.TableFile, cursor passCursor) (run []tableFile) {
	var size uint64
	small := false // the table is in a run of small ones
	for i, table := range tables {
		t := tableFile(table)
		small = t.isSmall() && (small || beginsSmallRun(tables[i:]))
		behind := t.Level == 0 || t.Level < cursor.level ||
			t.Level == cursor.level && (comparer.Compare(t.First, cursor.key) < 0 || bytes.Equal(t.Last, cursor.key))
		wanted := !behind && (small || t.needsSeparation())
		if len(run) > 0 && (!wanted || t.Level != run[0].Level || size >= passStepBytes) {
			break
		}
		if wanted {
			run, size = append(run, t), size+t.Bytes
		}
	}
	return run
}

func beginsSmallRun(tables []disk.TableFile) bool {
	isOther := func(t disk.TableFile) bool { return !(*tableFile)(&t).isSmall() }
	return len(tables) >= smallRunMin && !slices.ContainsFunc(tables[:smallRunMin], isOther)
}

type tableFile disk.TableFile

func (t *tableFile) isSmall() bool {
	return t.Level == lastLevel && t.Bytes < smallTableBytes && bytes.Compare(t.First, versionsLower) >= 0
}

// needsSeparation reports whether a table of versions has mostly large values in itself, or hides garbage in blob files.
func (t *tableFile) needsSeparation() bool {
	if bytes.Compare(t.First, versionsLower) < 0 {
		return false
	}
	return t.Virtual && t.SeparatedBytes > 0 || !t.hasOneKey() && t.Entries > 0 && t.ValueBytes >= t.SeparatedBytes+t.Entries*separatedBytesMin
}

func (t *tableFile) hasOneKey() bool { return comparer.Compare(t.absentKey(), t.Last) >= 0 }

// absentKeyBefore returns a key that no record has: the table's first key without its revision.
func (t *tableFile) absentKeyBefore() []byte { return bytes.Clone(t.First[:comparer.Split(t.First)]) }

// absentKey returns a key that no record has: the one without a revision that follows the versions of the table's first key.
func (t *tableFile) absentKey() []byte {
	return append(t.absentKeyBefore(), sentinel)
}

// compactRun has Pebble write tables anew, with their large values in blob files.
func (e *Engine) compactRun(ctx context.Context, run []tableFile) error {
	b, targets := e.NewBatch(), make([]uint64, len(run))
	for i := range run {
		if run[i].hasOneKey() {
			b.delete(run[i].absentKeyBefore())
		}
		b.delete(run[i].absentKey())
		targets[i] = run[i].Number
	}
	setTargets := func(tables []uint64) {
		e.upkeep.mu.Lock()
		defer e.upkeep.mu.Unlock()
		e.upkeep.targets = tables
	}
	setTargets(targets)
	defer setTargets(nil)
	if err := e.Commit(b); err != nil {
		return err
	}
	defer e.compactions.Hurry()()
	return e.db.Compact(ctx, run[0].absentKeyBefore(), append(run[len(run)-1].absentKey(), sentinel), false)
}
