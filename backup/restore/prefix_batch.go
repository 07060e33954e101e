package restore

// A batch is first compared with the cluster, and then written by one transaction whose compares say that none of its keys has
// changed since. If one has, the batch is compared again. The changed key is left alone then, whatever it has become.

import (
	"bytes"
	"context"
	"errors"
	"slices"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	batchKeysMax  = shard.BatchOpsMax / 2 // each has a compare and a put
	batchBytesMax = 1 << 20               // unless the batch has one key
)

// Counts says what has become of keys; after a dry run, what would.
type Counts struct {
	Written    int64 // were absent
	Replaced   int64 // had another value, and PrefixOptions.Overwrite is set
	Unchanged  int64 // had the backup's value already
	Kept       int64 // differ and are left alone: without Overwrite, or because somebody wrote them during the restore
	LeaseEnded int64 // would have been written, but their lease has ended or belongs to another cluster
	// WrittenBack is how many of Unchanged have got the backup's value again since, as by an earlier run of the restore.
	WrittenBack int64
}

func (c *Counts) add(d Counts) {
	c.Written += d.Written
	c.Replaced += d.Replaced
	c.Unchanged += d.Unchanged
	c.Kept += d.Kept
	c.LeaseEnded += d.LeaseEnded
	c.WrittenBack += d.WrittenBack
}

// entry is a key of the backup under its name in the cluster.
type entry struct {
	key, value []byte
	lease      client.LeaseID
	created    client.Revision // in the backup

	compared bool            // with the cluster
	revision client.Revision // of the cluster's value then; 0: there was none
}

func (e entry) put() client.BatchOp {
	op := client.PutOp(e.key, e.value)
	op.Lease = e.lease
	return op
}

// found is what the cluster has for an entry.
type found struct {
	revision client.Revision // 0: no value
	created  client.Revision
	equal    bool
}

// batchWriter writes batches. It is safe for concurrent use.
type batchWriter struct {
	target            bulkload.Target
	order             bulkload.Order
	overwrite, dryRun bool
	dropEndedLeases   bool
	point             client.Revision             // that is restored
	foreignLeases     bool                        // the backup's IDs of leases mean nothing in the cluster
	beforeWrite       func(context.Context) error // is called before each transaction
}

// write writes entries that needed has returned. The counts also hold after an error, for those that were settled.
func (w *batchWriter) write(ctx context.Context, entries []entry, counts *Counts) (err error) {
	for len(entries) > 0 {
		held := true
		if !w.dryRun {
			held, err = w.commit(ctx, entries)
		}
		switch {
		case shard.RefusedInput(err) == shard.InputBatch && len(entries) > 1: // it is too large
			return w.writeHalves(ctx, entries, counts)
		case err != nil:
			return err
		case held:
			for _, e := range entries {
				if e.revision == 0 {
					counts.Written++
				} else {
					counts.Replaced++
				}
			}
			return nil
		}
		slices.SortFunc(entries, func(a, b entry) int { return bytes.Compare(a.key, b.key) })
		if entries, err = w.needed(ctx, entries, counts); err != nil {
			return err
		}
	}
	return nil
}

func (w *batchWriter) writeHalves(ctx context.Context, entries []entry, counts *Counts) error {
	slices.SortStableFunc(entries, byCreation)
	for half := range slices.Chunk(entries, (len(entries)+1)/2) {
		if err := w.write(ctx, half, counts); err != nil {
			return err
		}
	}
	return nil
}

// needed returns the entries that are to be written, and counts the others. They are in order of key.
func (w *batchWriter) needed(ctx context.Context, entries []entry, counts *Counts) ([]entry, error) {
	has, err := w.lookUp(ctx, entries)
	if err != nil {
		return nil, err
	}
	alive, err := w.liveLeases(ctx, entries)
	if err != nil {
		return nil, err
	}
	needed := entries[:0]
	for i, e := range entries {
		switch {
		case has[i].equal:
			counts.Unchanged++
			if has[i].created != e.created || (w.overwrite && has[i].revision > w.point) {
				counts.WrittenBack++
			}
		case e.compared && has[i].revision != e.revision, has[i].revision != 0 && !w.overwrite:
			counts.Kept++
		case e.lease != 0 && !alive[e.lease] && !w.dropEndedLeases:
			counts.LeaseEnded++
		default:
			if !alive[e.lease] {
				e.lease = 0
			}
			e.compared, e.revision = true, has[i].revision
			needed = append(needed, e)
		}
	}
	return needed, nil
}

// lookUp compares entries with the cluster. It scans, because the cluster's values may be far larger than the backup's, and a page
// is bounded. Each page begins at an entry, so most keys that the backup lacks are not read.
func (w *batchWriter) lookUp(ctx context.Context, entries []entry) ([]found, error) {
	has := make([]found, len(entries))
	end := append(bytes.Clone(entries[len(entries)-1].key), 0)
	search := func(key []byte) (int, bool) {
		return slices.BinarySearchFunc(entries, key, func(e entry, key []byte) int { return bytes.Compare(e.key, key) })
	}
	for next := 0; next < len(entries); {
		var rows []client.KeyValue
		var resume []byte
		err := w.target.Repeat(ctx, func(ctx context.Context) (err error) {
			rows, resume, err = w.target.Client.ScanPage(ctx, client.ScanOptions{Start: entries[next].key, End: end, PageBytes: batchBytesMax})
			return err
		})
		if err != nil {
			return nil, err
		}
		for _, row := range rows {
			if i, ok := search(row.Key); ok {
				has[i] = found{row.Revision, row.CreateRevision, bytes.Equal(row.Value, entries[i].value)}
			}
		}
		if resume == nil {
			break
		}
		next, _ = search(resume)
	}
	return has, nil
}

// liveLeases returns those leases of entries that the cluster has.
func (w *batchWriter) liveLeases(ctx context.Context, entries []entry) (map[client.LeaseID]bool, error) {
	var ids []uint64
	for _, e := range entries {
		if e.lease != 0 {
			ids = append(ids, uint64(e.lease))
		}
	}
	if len(ids) == 0 || w.foreignLeases {
		return nil, nil
	}
	slices.Sort(ids)
	listed, err := bulkload.Call(ctx, w.target, w.target.Admin.ExportLeases, &pb.ExportLeasesRequest{Ids: slices.Compact(ids)})
	alive := map[client.LeaseID]bool{}
	for _, l := range listed.GetLeases() {
		alive[client.LeaseID(l.Id)] = true
	}
	return alive, err
}

// commit writes all entries, unless one of their keys has changed or one of their leases has ended. If an answer is lost, the
// repetition may find that its own write has changed them.
func (w *batchWriter) commit(ctx context.Context, entries []entry) (held bool, err error) {
	if err := w.beforeWrite(ctx); err != nil {
		return false, err
	}
	request := client.BatchRequest{Compares: make([]client.Compare, len(entries)), Then: putsInOrder(entries, w.order)}
	for i, e := range entries {
		request.Compares[i] = client.Compare{Key: e.key, If: client.IfAbsent()}
		if e.revision != 0 {
			request.Compares[i].If = client.IfRevision(e.revision)
		}
	}
	err = w.target.Repeat(ctx, func(ctx context.Context) error {
		result, err := w.target.Client.Batch(ctx, request)
		if held = err == nil && result.Held; errors.Is(err, client.ErrLeaseNotFound) {
			return nil
		}
		return err
	})
	return held, err
}
