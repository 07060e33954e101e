package main

import (
	"context"
	"fmt"
	"hash/crc32"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// watcherKinds are the ways in which all keys are watched, from the first revision on.
var watcherKinds = [...]struct {
	name        string
	bufferBytes int
	pause       time.Duration // after every watcherPeriod
	reopens     bool          // then
	etcd        bool          // uses etcd's client
	old         bool          // uses the old client; it is the last kind
}{
	{name: "prompt"},
	{name: "slow", bufferBytes: 64 << 10, pause: time.Second},
	{name: "reopening", pause: 200 * time.Millisecond, reopens: true},
	{name: "etcd", etcd: true},
	{name: "old", old: true},
}

const watcherPeriod = 2 * time.Second

// watchers must miss nothing and see nothing twice.
type watchers struct {
	mirrors      [len(watcherKinds)]mirror
	running      sync.WaitGroup
	acknowledged sync.Map // keys of puts, by revision
}

const endKey = "end of the watches"

// mirror is the content of the cluster according to a watch.
type mirror struct {
	keys   map[string]mirroredKey
	puts   map[shard.Revision]string // a key that the revision has put
	ranges rangeHistories
	closed shard.Revision
	events int
	digest uint32 // of all events
	ended  bool   // endKey has arrived
}

type mirroredKey struct {
	revision shard.Revision
	version  uint64
	checksum uint32
}

// mirrored returns the zero value for nil.
func mirrored(e *client.Event) mirroredKey {
	if e == nil {
		return mirroredKey{}
	}
	return mirroredKey{e.Revision, e.Version, crc32.ChecksumIEEE(e.Value)}
}

// apply returns an error unless the events are in order, and each continues the history of its key.
func (m *mirror) apply(res client.WatchResponse) error {
	if m.keys == nil {
		m.keys, m.puts = map[string]mirroredKey{}, map[shard.Revision]string{}
	}
	last := shard.EventPosition{Revision: m.closed + 1}
	for _, e := range res.Events {
		key, position := string(e.Key), shard.EventPosition{Revision: e.Revision, Key: e.Key}
		old, exists := m.keys[key]
		switch {
		case position.Compare(last) <= 0 || e.Revision > res.Revision:
			return fmt.Errorf("%q at %d is out of order, in a response for the revisions above %d up to %d", key, e.Revision, m.closed, res.Revision)
		case mirrored(e.Previous) != old || e.Deleted && !exists || !e.Deleted && e.Version != old.version+1:
			return fmt.Errorf("%q at %d has version %d and replaces %+v, but the last event has left %+v", key, e.Revision, e.Version, mirrored(e.Previous), old)
		case key == endKey:
			m.ended = true
			return nil
		case e.Deleted:
			delete(m.keys, key)
		default:
			m.keys[key], m.puts[e.Revision] = mirrored(&e), key
		}
		m.events++
		m.ranges.add(&e)
		last, m.digest = position, crc32.Update(m.digest, crc32.IEEETable, fmt.Append(nil, key, mirrored(&e)))
	}
	m.closed = res.Revision
	return nil
}

// watcherCount returns how many of watcherKinds the run has.
func (wl *workload) watcherCount() int {
	if wl.old == nil {
		return len(watcherKinds) - 1
	}
	return len(watcherKinds)
}

// startWatchers starts the watchers. They end with checkWatchers or with ctx.
func (wl *workload) startWatchers(ctx context.Context) {
	for i, kind := range watcherKinds[:wl.watcherCount()] {
		wl.watchers.running.Go(func() {
			var err error
			for err == nil && !wl.watchers.mirrors[i].ended {
				err = wl.watch(ctx, i)
			}
			if err != nil && ctx.Err() == nil {
				wl.failures.fail("the %s watcher: %v", kind.name, err)
			}
		})
	}
}

// watch follows the cluster until the i-th watcher has to end or to reopen its watch.
func (wl *workload) watch(ctx context.Context, i int) error {
	kind, m := watcherKinds[i], &wl.watchers.mirrors[i]
	if kind.etcd {
		return wl.watchWithEtcd(ctx, m)
	}
	if kind.old {
		return wl.old.watch(ctx, m)
	}
	w, err := wl.clients[i%len(wl.clients)].Watch(ctx, client.WatchOptions{From: m.closed + 1, Previous: true, BufferBytes: kind.bufferBytes})
	if err != nil {
		return err
	}
	defer w.Close()
	for began := time.Now(); !m.ended; {
		res, err := w.Next()
		if err == nil {
			err = m.apply(res)
		}
		if err != nil {
			return err
		}
		if time.Since(began) > watcherPeriod {
			if time.Sleep(kind.pause); kind.reopens {
				break
			}
			began = time.Now()
		}
	}
	return nil
}

// checkWatchers ends the watchers at one revision. All have had the same events. These include every acknowledged put,
// and lead to the content of the cluster.
func (wl *workload) checkWatchers(ctx context.Context) error {
	end, err := wl.clients[0].Put(ctx, []byte(endKey), nil)
	if err != nil {
		return err
	}
	late := time.AfterFunc(healTimeout, func() { wl.failures.fail("a watcher has not reached revision %d after %v", end, healTimeout) })
	wl.watchers.running.Wait()
	if late.Stop(); ctx.Err() != nil {
		return ctx.Err()
	}
	m := &wl.watchers.mirrors[0]
	for i, other := range wl.watchers.mirrors[:wl.watcherCount()] {
		if other.digest != m.digest {
			return fmt.Errorf("the %d events of the %s one differ from the %d of the first", other.events, watcherKinds[i].name, m.events)
		}
	}
	for revision, key := range wl.watchers.acknowledged.Range {
		if m.puts[revision.(shard.Revision)] != key {
			return fmt.Errorf("they have missed the put of %q at %d", key, revision)
		}
	}
	rows := 0
	for kv, err := range wl.clients[0].Scan(ctx, client.ScanOptions{Revision: end - 1}) {
		if err != nil {
			return err
		}
		if k := m.keys[string(kv.Key)]; k.revision != kv.Revision || k.checksum != crc32.ChecksumIEEE(kv.Value) {
			return fmt.Errorf("%q has revision %d, and their last event has left %+v", kv.Key, kv.Revision, k)
		}
		rows++
	}
	if rows != len(m.keys) {
		return fmt.Errorf("the cluster has %d keys, and their events leave %d", rows, len(m.keys))
	}
	return nil
}
