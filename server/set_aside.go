package server

import (
	"github.com/kiloraft/kiloraft/server/node"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// OpenSetAside opens the copy of a store that a node has set aside when a recovery or a quarantine removed its
// replicas, and applies what their logs hold. The caller closes it. Anything else is an error.
func OpenSetAside(dir string) (*Offline, error) {
	o, err := openOffline(storage.Config{Dir: dir, SetAside: true})
	if err != nil {
		return nil, err
	}
	if err := node.ApplyLogs(o.engine); err != nil {
		_ = o.Close()
		return nil, err
	}
	return o, nil
}

// UserKeys returns a page of the newest values of all user keys from start on; nil starts at the
// first one. resume is the start of the next page, or nil at the end. Keys with a lease are left out:
// written back without it they would stay forever, and a lock would never be free again.
func (o *Offline) UserKeys(start []byte) (rows []shard.Row, resume []byte, err error) {
	span := shard.UserSpan()
	if start != nil {
		span.Start = start
	}
	v := o.engine.NewView()
	defer v.Close()
	page, resume, err := v.Scan(storage.ScanOptions{Span: span, At: shard.MaxRevision})
	if err != nil {
		return nil, nil, err
	}
	for _, row := range page {
		if row.Lease == 0 {
			rows = append(rows, row)
		}
	}
	return rows, resume, nil
}
