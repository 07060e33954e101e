package recovery

import (
	"errors"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/node/offline"
	"github.com/kiloraft/kiloraft/replica/lessor"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/storage/encryption"
)

var _ leaseCopy = (*Offline)(nil)

// OpenSetAside opens the copy of a store that a node has set aside when a recovery or a quarantine removed its
// replicas, and applies what their logs hold. The caller closes it. Anything else is an error.
func OpenSetAside(dir string, keys ...*encryption.Key) (*Offline, error) {
	o, err := openOffline(storage.Config{Dir: dir, SetAside: true, Keys: keys})
	if err != nil {
		return nil, err
	}
	if err := offline.ApplyLogs(o.engine); err != nil {
		_ = o.Close()
		return nil, err
	}
	return o, nil
}

// UserKeys returns a page of the newest values of all user keys from start on; nil starts at the
// first one. resume is the start of the next page, or nil at the end. Keys with a lease are left out:
// written back without it they would stay forever, and a lock would never be free again.
func (o *Offline) UserKeys(start []byte) (rows []shard.Row, resume []byte, err error) {
	rows, resume, err = o.AllUserKeys(start)
	return slices.DeleteFunc(rows, func(row shard.Row) bool { return row.Lease != 0 }), resume, err
}

// AllUserKeys is UserKeys with the keys that have a lease.
func (o *Offline) AllUserKeys(start []byte) (rows []shard.Row, resume []byte, err error) {
	span := shard.UserSpan()
	if start != nil {
		span.Start = start
	}
	v := o.engine.NewView()
	defer v.Close()
	return v.Scan(storage.ScanOptions{Span: span, At: shard.MaxRevision})
}

// LeaseTTL returns the time to live with which a lease was granted. It is 0 if the lease has ended, or if the store has
// no replica of the meta shard.
func (o *Offline) LeaseTTL(id shard.LeaseID) (time.Duration, error) {
	v := o.engine.NewView()
	defer v.Close()
	record := lessor.ScanGrants(id, id)
	span := shard.Span{Start: record.Start, End: record.End}
	rows, _, readErr := v.Scan(storage.ScanOptions{Span: span, At: shard.MaxRevision})
	grants, _, err := lessor.DecodeGrants(shard.Result{Rows: rows})
	if err = errors.Join(readErr, err); err != nil || len(grants) == 0 {
		return 0, err
	}
	return grants[0].TTL, nil
}
