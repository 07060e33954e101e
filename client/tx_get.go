package client

import (
	"bytes"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// cachedBytesMax bounds the values that a transaction keeps. Further keys are fetched whenever they are read.
const cachedBytesMax = 32 << 20

// keyReadBytes is about what a keyRead takes in its map, besides the key and the value.
const keyReadBytes = 160

// keyRead is what a transaction knows of a key at its snapshot.
type keyRead struct {
	stored    KeyValue // without its key; its Revision is 0 if there is no value
	cached    bool     // stored has the value
	conflicts bool     // the commit checks the revision
}

// Get reads the value of a key. It fails with ErrNotFound if the key has none, as the empty key never does. The
// result's key is the caller's slice; its value belongs to the caller. A transaction keeps up to 32 MiB of what Get and
// MultiGet have read, so reading a key again makes no request.
func (tx *Tx) Get(key []byte) (KeyValue, error) { return tx.get("Tx.Get", key, true) }

// GetSnapshot is Get for a value that may change before the commit: that is no conflict.
func (tx *Tx) GetSnapshot(key []byte) (KeyValue, error) { return tx.get("Tx.GetSnapshot", key, false) }

// MultiGet is Get for any number of keys, which it reads at the same time. found[i] belongs to keys[i], and is nil if
// the key has no value.
func (tx *Tx) MultiGet(keys [][]byte) (found []*KeyValue, err error) {
	defer tx.observe("Tx.MultiGet").end(&err)
	return tx.multiGet(keys, true)
}

// MultiGetSnapshot is MultiGet for values that may change before the commit: that is no conflict.
func (tx *Tx) MultiGetSnapshot(keys [][]byte) (found []*KeyValue, err error) {
	defer tx.observe("Tx.MultiGetSnapshot").end(&err)
	return tx.multiGet(keys, false)
}

func (tx *Tx) get(name string, key []byte, conflicts bool) (_ KeyValue, err error) {
	defer tx.observe(name).end(&err)
	found, err := tx.multiGet([][]byte{key}, conflicts)
	switch {
	case err != nil:
		return KeyValue{}, err
	case found[0] == nil:
		return KeyValue{}, &OpError{Op: "get", Key: key, Err: ErrNotFound}
	}
	return *found[0], nil
}

func (tx *Tx) multiGet(keys [][]byte, conflicts bool) ([]*KeyValue, error) {
	var first []byte
	if len(keys) > 0 {
		first = keys[0]
	}
	if err := tx.check("get", first); err != nil {
		return nil, err
	}
	fetched, err := tx.fetchUnknown(keys)
	if err != nil {
		return nil, tx.fail(err)
	}
	found := make([]*KeyValue, len(keys))
	for i, key := range keys {
		if len(key) == 0 {
			continue
		}
		if !tx.isReplaced(key) {
			stored, ok := fetched[string(key)]
			if !ok {
				stored = tx.reads[string(key)].stored
			}
			tx.noteRead(key, stored, conflicts)
			if stored.Revision != 0 {
				stored.Key, stored.Value = key, bytes.Clone(stored.Value)
				found[i] = &stored
			}
		}
		if own, ok := tx.writes.get(key); ok {
			own.Key = key
			if found[i], err = afterWrite(found[i], &own); err != nil {
				return nil, tx.fail(&OpError{Op: "get", Key: key, Err: err})
			}
		}
	}
	return found, nil
}

// noteRead records what a key has at the snapshot. It may keep the value.
func (tx *Tx) noteRead(key []byte, stored KeyValue, conflicts bool) {
	read := tx.reads[string(key)]
	read.conflicts = read.conflicts || (conflicts && !tx.readOnly)
	read.stored.Revision = stored.Revision
	if size := keyReadBytes + len(key) + len(stored.Value); !read.cached && tx.cachedBytes+size <= cachedBytesMax {
		read.stored, read.cached = stored, true
		tx.cachedBytes += size
	}
	if read.cached || read.conflicts {
		if tx.reads == nil {
			tx.reads = map[string]keyRead{}
		}
		tx.reads[string(key)] = read
	}
}

// fetchUnknown reads those keys from the cluster whose stored values the transaction needs, and does not have.
func (tx *Tx) fetchUnknown(keys [][]byte) (map[string]KeyValue, error) {
	fetched := map[string]KeyValue{}
	var unknown [][]byte
	for _, key := range keys {
		_, repeated := fetched[string(key)]
		if len(key) > 0 && !repeated && !tx.reads[string(key)].cached && !tx.isReplaced(key) {
			fetched[string(key)], unknown = KeyValue{}, append(unknown, key)
		}
	}
	for len(unknown) > 0 {
		var err error
		if unknown, err = tx.fetch(unknown, fetched); err != nil {
			return nil, err
		}
	}
	return fetched, nil
}

// fetch reads keys at the snapshot into fetched.
//
// Without a snapshot, each key's leader asks for the newest revision and reads at it. Each of these revisions has all
// writes that were acknowledged before the call, so the lowest becomes the snapshot. A key that was read at a higher
// one has the same value there, if that value is not newer than the snapshot. fetch returns the other keys, which must
// be read again. They include those without a value, which may have been deleted in between.
func (tx *Tx) fetch(keys [][]byte, fetched map[string]KeyValue) (again [][]byte, err error) {
	readAt := make([]Revision, len(keys))
	m := multi{client: tx.c, options: &router.Options{PreferLeader: true},
		key:  func(i int) []byte { return keys[i] },
		size: func(i int) int { return len(keys[i]) },
		command: func(_ int, x *call) shard.Command {
			if tx.snapshot == 0 {
				return shard.Command{Kind: shard.KindGet, Key: x.key, AtNewest: true}
			}
			return shard.Command{Kind: shard.KindGet, Key: x.key, Revision: tx.snapshot, AnyReplica: true, Stale: true}
		},
		report: func(i int, res *shard.Result, e error) {
			if e != nil {
				if err == nil {
					err = &OpError{Op: "get", Key: keys[i], Err: e}
				}
				return
			}
			readAt[i] = res.ReadAt
			if tx.snapshot == 0 || res.ReadAt < tx.snapshot {
				tx.snapshot = res.ReadAt
			}
			// The value may be a part of a larger frame, which the transaction must not keep.
			fetched[string(keys[i])] = KeyValue{Value: bytes.Clone(res.Value), Revision: res.Revision, KeyMeta: res.KeyMeta}
		}}
	m.run(tx.ctx, len(keys))
	for i, key := range keys {
		written := fetched[string(key)].Revision
		if readAt[i] > tx.snapshot && (written == 0 || written > tx.snapshot) {
			again = append(again, key)
		}
	}
	return again, err
}
