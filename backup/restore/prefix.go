package restore

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/shard"
)

// batchesMax bounds the batches that are under way. Each holds its own keys and values, and a page of the cluster's.
const batchesMax = 8

// ErrKeyLength: a key would be empty or too long under PrefixOptions.As. Nothing was written. Choose another prefix.
var ErrKeyLength = errors.New("a key cannot be renamed")

// PrefixOptions say which keys are restored into a cluster that serves.
type PrefixOptions struct {
	Prefix    []byte // empty: all keys
	As        []byte // replaces Prefix in each key; nil: the keys keep their names
	Overwrite bool   // replace values that differ

	DropEndedLeases bool // write a key whose lease has ended without one, and do not skip it

	// MinRevision is what the cluster's revision is raised to, if it is lower. That compacts all of its history.
	MinRevision client.Revision
}

// target returns the prefix of the keys that are written.
func (o PrefixOptions) target() []byte {
	if o.As == nil {
		return o.Prefix
	}
	return o.As
}

// scope tells apart the restores that have one target. A prefix may be too long for a record's identity.
func (o PrefixOptions) scope() string {
	sum := sha256.Sum256(o.Prefix)
	return fmt.Sprintf("prefix %x %t %t", sum[:8], o.Overwrite, o.DropEndedLeases)
}

// PrefixResult describes a restore of a prefix, also one that has failed.
type PrefixResult struct {
	Point
	TargetChanged bool  // by this call, perhaps; after an error, repeat the restore or Cancel it
	Keys, Bytes   int64 // of the backup that were dealt with; Counts divides the keys
	Counts
}

// SkippedAll reports whether some keys differ from the backup, and none was restored. It is false for the repetition of
// a restore that has succeeded, although that skips the same keys.
func (r PrefixResult) SkippedAll() bool {
	return r.Written+r.Replaced+r.WrittenBack == 0 && r.Kept+r.LeaseEnded > 0
}

// prefixRestore is one call of Prefix.
type prefixRestore struct {
	Config
	options PrefixOptions
	record  *prefixRecord
	pinning bulkload.PinPlan
	writer  batchWriter
	total   int64 // bytes, an estimate

	mu     sync.Mutex
	result PrefixResult
	absent creations
}

// Prefix puts the keys of a prefix back into a cluster, which need not be the backup's. A repetition finishes one that was
// interrupted. Its errors are ErrKeyLength, ErrCannotResume, ErrUnprotected, an UnfinishedError, a
// bulkload.OtherLoadError, bulkload.ErrPins, those of bulkload.Target.Repeat, and those of package repository.
func Prefix(ctx context.Context, c Config, o PrefixOptions) (PrefixResult, error) {
	p := &prefixRestore{Config: c.withDefaults(), options: o}
	err := p.run(ctx)
	return p.result, err
}

func (p *prefixRestore) run(ctx context.Context) error {
	foreign, err := p.inspect(ctx)
	if err != nil {
		return err
	}
	if p.record, err = readPrefixRecord(ctx, p.Target, p.options.target()); err != nil {
		return err
	}
	plan, point, err := p.record.plan(ctx, &p.Config, p.options.scope())
	if err != nil {
		return err
	}
	p.result.Point = point
	if err := p.checkProtection(ctx, plan, foreign); err != nil {
		return err
	}
	if p.pinning, err = p.planPins(ctx, plan, foreign, p.options); err != nil {
		return err
	}
	if !p.DryRun {
		if err := p.raiseRevision(ctx); err != nil {
			return err
		}
		if err := p.record.begin(ctx); err != nil {
			return err
		}
	}
	p.announce(plan, point)
	err = p.write(ctx, plan, foreign)
	if p.DryRun {
		return err
	}
	return p.record.end(ctx, err, p.result.TargetChanged || point.Resumed)
}

// raiseRevision lets later appends sort after the stamped keys and cursors of another cluster.
func (p *prefixRestore) raiseRevision(ctx context.Context) error {
	if p.options.MinRevision == 0 {
		return nil
	}
	current, err := p.revision(ctx)
	if err != nil || current >= p.options.MinRevision {
		return err
	}
	return p.advanceRevision(ctx, p.options.MinRevision)
}

func (p *prefixRestore) write(ctx context.Context, plan *repository.Plan, foreignLeases bool) error {
	reader, spans, err := p.open(ctx, plan, p.options.Prefix, client.PrefixEnd(p.options.Prefix))
	if err != nil {
		return err
	}
	defer reader.Close()
	p.total = bytesOf(spans)
	if err := p.checkNames(reader.Keys(ctx, nil, nil)); err != nil {
		return err
	}
	if err := p.setPins(ctx, p.pinning); err != nil {
		return err
	}
	p.writer = batchWriter{target: p.Target, overwrite: p.options.Overwrite, dryRun: p.DryRun, foreignLeases: foreignLeases, beforeWrite: p.beforeWrite}
	p.writer.dropEndedLeases, p.writer.point = p.options.DropEndedLeases, plan.Revision
	if p.writer.order, err = p.Target.ChooseOrder(ctx, p.AllowTies); err != nil {
		return err
	}
	p.absent.dir = p.TempDir
	defer p.absent.close()
	if err := p.writeAll(ctx, reader.Keys); err != nil {
		return err
	}
	p.writer.order.NoteCost(p.absent.keys, p.Warn)
	create := func(batch []entry) error { return p.writeBatch(ctx, batch, Counts{}, p.sizeOf(batch...)) }
	if err := p.absent.eachBatch(p.writer.order, create); err != nil {
		return err
	}
	p.warnOfEnded(p.result.LeaseEnded, foreignLeases)
	return nil
}

// inspect refuses a cluster that does not serve. It reports whether the backup and its leases are foreign to it.
func (p *prefixRestore) inspect(ctx context.Context) (foreign bool, err error) {
	load, err := bulkload.ReadRecord(ctx, p.Target)
	if load != nil && !load.Finished {
		return false, &bulkload.OtherLoadError{Record: *load}
	}
	return p.isForeign(load), err
}

// checkNames refuses the keys if one of them cannot be renamed. It reads them only if that is possible.
func (p *prefixRestore) checkNames(keys iter.Seq2[client.KeyValue, error]) error {
	growth := len(p.options.target()) - len(p.options.Prefix)
	if growth == 0 || growth < 0 && len(p.options.target()) > 0 {
		return nil
	}
	var count, size int64
	for kv, err := range keys {
		if err != nil {
			return err
		}
		if length := len(kv.Key) + growth; length == 0 || length > client.KeyBytesMax {
			return fmt.Errorf("%w: \"%s\" would have %s, and the limits are 1 and %s", ErrKeyLength,
				shard.AbbreviateUserKey(kv.Key, 200), words.Plural(length, "byte"), words.Count(client.KeyBytesMax))
		}
		if growth < 0 { // only the first key can become empty
			return nil
		}
		count, size = count+1, size+int64(len(kv.Key)+len(kv.Value))
		p.reportKey(phaseChecking, count, size, p.total)
	}
	p.total = size
	return nil
}

// writeAll reads the keys, and compares them with the cluster in batches.
func (p *prefixRestore) writeAll(ctx context.Context, keys func(ctx context.Context, start, end []byte) iter.Seq2[client.KeyValue, error]) error {
	batches, ctx := errgroup.WithContext(ctx)
	batches.SetLimit(batchesMax + 1)
	batches.Go(func() error {
		var batch []entry
		var renamedSize int
		start := func() {
			entries := batch
			batches.Go(func() error { return p.compareBatch(ctx, entries) })
		}
		for kv, err := range keys(ctx, nil, nil) {
			if err != nil {
				return err
			}
			e := entry{key: slices.Concat(p.options.target(), kv.Key[len(p.options.Prefix):]), value: bytes.Clone(kv.Value), lease: kv.Lease}
			e.created = kv.CreateRevision
			if len(batch) == batchKeysMax || len(batch) > 0 && renamedSize+len(e.key)+len(e.value) > batchBytesMax {
				if err := context.Cause(ctx); err != nil {
					return err
				}
				start()
				batch, renamedSize = nil, 0
			}
			batch, renamedSize = append(batch, e), renamedSize+len(e.key)+len(e.value)
		}
		if len(batch) > 0 {
			start()
		}
		return nil
	})
	return batches.Wait()
}

// sizeOf returns the bytes that entries have in the backup.
func (p *prefixRestore) sizeOf(entries ...entry) (size int64) {
	for _, e := range entries {
		size += int64(len(e.key) - len(p.options.target()) + len(p.options.Prefix) + len(e.value))
	}
	return size
}

// compareBatch writes the entries that replace a value, and sets those aside that create a key.
func (p *prefixRestore) compareBatch(ctx context.Context, entries []entry) error {
	var counts Counts
	size := p.sizeOf(entries...)
	entries, err := p.writer.needed(ctx, entries, &counts)
	if err == nil && !p.DryRun {
		err = p.keepRecord(ctx)
	}
	if err != nil {
		return err
	}
	var present []entry
	for _, e := range entries {
		if e.revision != 0 {
			present = append(present, e)
			continue
		}
		size -= p.sizeOf(e)
		p.mu.Lock()
		err := p.absent.add(nil, e)
		p.mu.Unlock()
		if err != nil {
			return err
		}
	}
	return p.writeBatch(ctx, present, counts, size)
}

// writeBatch writes entries. Together with those that counts has, they have size bytes in the backup.
func (p *prefixRestore) writeBatch(ctx context.Context, entries []entry, counts Counts, size int64) error {
	err := p.writer.write(ctx, entries, &counts)
	p.mu.Lock()
	defer p.mu.Unlock()
	r := &p.result
	r.add(counts)
	if r.Keys = r.Written + r.Replaced + r.Unchanged + r.Kept + r.LeaseEnded; err != nil || size == 0 {
		return err
	}
	r.Bytes += size
	phase := bulkload.WritingKeys.String()
	if p.DryRun {
		phase = phaseComparing
	}
	p.Progress(Progress{Phase: phase, Done: r.Bytes, Total: max(r.Bytes, p.total)})
	return nil
}

// keepRecord shows the cluster that the process lives.
func (p *prefixRestore) keepRecord(ctx context.Context) error {
	p.mu.Lock()
	keys := p.result.Keys
	p.mu.Unlock()
	return p.record.put(ctx, keys)
}

// beforeWrite makes sure that the cluster has the record.
func (p *prefixRestore) beforeWrite(ctx context.Context) error {
	if err := p.keepRecord(ctx); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.result.TargetChanged = true
	return nil
}
