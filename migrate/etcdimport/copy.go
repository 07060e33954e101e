package etcdimport

// The target has the source's state at revision P, which is 0 at first. A copy by puts brings it to the source's present:
//
//	a key of the source, created up to P     stays; it is put if it was modified after P
//	every other key of the target            is deleted
//	a key of the source, created after P     is put, after all deletes, so that it gets a new create revision
//
// Invariant: these rules also hold for a target that a failed copy has left anywhere between P and the present.

import (
	"bytes"
	"context"
	"encoding/binary"
	"iter"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/spool"
)

// plan has the writes of a copy. The key of a put is its create revision, that of a delete 0.
type plan struct {
	*spool.Spool
	bytes int64
}

func (p *plan) add(kv *mvccpb.KeyValue) error {
	data, err := proto.Marshal(kv)
	if err != nil {
		return err
	}
	p.bytes += int64(len(data))
	return p.Add(binary.BigEndian.AppendUint64(nil, uint64(kv.CreateRevision)), data)
}

func (m *importer) copy(ctx context.Context) error {
	s, err := spool.New("", nil)
	if err != nil {
		return temporaryFileError(err)
	}
	defer s.Close()
	p := &plan{Spool: s}
	revision, err := m.read(ctx, p)
	if err != nil {
		return err
	}
	if !m.prepared {
		if err := m.prepareTarget(ctx, revision); err != nil {
			return err
		}
	}
	if err := m.writeUsers(ctx); err != nil {
		return err
	}
	m.Progress(Progress{Phase: Writing, Done: 0, Total: p.bytes})
	if err := m.leases.sync(ctx); err != nil {
		return err
	}
	if err := m.writePlan(ctx, p); err != nil {
		return err
	}
	m.result.SourceRevision = revision
	return nil
}

// read fills a plan, and returns the revision that it leads to.
func (m *importer) read(ctx context.Context, p *plan) (int64, error) {
	next, stop := iter.Pull2(m.Target.Client.Scan(ctx, client.ScanOptions{KeysOnly: true}))
	defer stop()
	target := &targetKeys{next: next}
	m.result.Keys = 0
	revision, err := m.source.keys(ctx, 0, func(kv *mvccpb.KeyValue, total int64) error {
		if ok, err := m.count(kv, total); !ok {
			return err
		}
		if kv.CreateRevision <= m.result.SourceRevision {
			found, err := target.deleteBefore(kv.Key, p)
			if err != nil || found && kv.ModRevision <= m.result.SourceRevision {
				return err
			}
		}
		return p.add(kv)
	})
	if err == nil && m.prepared {
		err = m.syncUsers(ctx)
	} else if err == nil {
		err = m.rereadUsers(ctx)
	}
	if err == nil {
		err = m.abandonLoad(ctx) // P is 0, so the target has not been read yet
	}
	if err == nil {
		_, err = target.deleteBefore(nil, p)
	}
	return revision, err
}

// targetKeys is a cursor on the keys of the target.
type targetKeys struct {
	next func() (client.KeyValue, error, bool)
	key  []byte // nil: not read yet
}

// deleteBefore plans to delete the keys from the cursor up to one that stays, or all if that is nil. It reports whether the
// target has that key, and moves past it.
func (t *targetKeys) deleteBefore(stays []byte, p *plan) (bool, error) {
	for ; ; t.key = nil {
		if t.key == nil {
			kv, err, ok := t.next()
			if err != nil || !ok {
				return false, err
			}
			t.key = kv.Key
		}
		switch order := bytes.Compare(t.key, stays); {
		case order == 0:
			t.key = nil
			return true, nil
		case order > 0 && stays != nil:
			return false, nil
		}
		if err := p.add(&mvccpb.KeyValue{Key: t.key}); err != nil {
			return false, err
		}
	}
}

// prepareTarget makes the first changes to the target.
func (m *importer) prepareTarget(ctx context.Context, revision int64) error {
	if err := m.checkEmpty(ctx); err != nil { // again: reading may have taken long
		return err
	}
	m.Chosen(m.result.Way)
	if _, err := m.advance(ctx, revision); err != nil {
		return err
	}
	m.result.TargetChanged, m.prepared = true, true
	var old []int64
	for l, err := range m.Target.Client.Leases(ctx) {
		if err != nil {
			return err
		}
		old = append(old, int64(l.ID))
	}
	return forEach(ctx, old, m.leases.revoke)
}

func (m *importer) writePlan(ctx context.Context, p *plan) error {
	m.batch = batch{}
	if m.result.SourceRevision == 0 {
		m.order.NoteCost(m.result.Keys, m.Warn)
	}
	var done int64
	err := p.Visit(func(r *spool.Record) error {
		data, err := r.Data()
		if err != nil {
			return err
		}
		kv := &mvccpb.KeyValue{}
		if err := proto.Unmarshal(data, kv); err != nil {
			return err
		}
		done += int64(len(data))
		m.Progress(Progress{Phase: Writing, Done: done, Total: p.bytes})
		if kv.CreateRevision == 0 {
			return m.add(ctx, group{{op: client.DeleteOp(kv.Key)}})
		}
		return m.add(ctx, group{putOf(kv, kv.CreateRevision > m.result.SourceRevision)})
	})
	if err != nil {
		return err
	}
	return m.flush(ctx)
}
