package replica

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
)

// gatedFS holds the reads of tables while its gate is locked.
type gatedFS struct {
	vfs.FS
	gate    sync.RWMutex
	waiting atomic.Int32
}

type gatedFile struct {
	vfs.File
	fs *gatedFS
}

func (fs *gatedFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, options...)
	if err == nil && strings.HasSuffix(name, ".sst") {
		f = gatedFile{f, fs}
	}
	return f, err
}

func (f gatedFile) ReadAt(p []byte, offset int64) (int, error) {
	f.fs.waiting.Add(1)
	f.fs.gate.RLock()
	defer f.fs.gate.RUnlock()
	f.fs.waiting.Add(-1)
	return f.File.ReadAt(p, offset)
}

// While the disk answers nothing, all gets and writes of one shard wait for it together. A cached key is served.
func TestLookupsWaitForTheDiskTogether(t *testing.T) {
	const cold = 16
	key := func(i int) string { return fmt.Sprintf("\x02a%02d", i) }
	for name, command := range map[string]func(key string) shard.Command{
		"gets": get,
		"puts": func(key string) shard.Command { return put(key, "new") },
	} {
		t.Run(name, func(t *testing.T) {
			fs := &gatedFS{FS: vfs.NewMem()}
			n := &node{t: t, fs: fs}
			n.start()
			for i := range cold + 3 {
				n.call(0, put(key(i), "old"))
				for k := range 80 { // a block for each key; larger values would go to blob files
					n.call(0, put(fmt.Sprint(key(i), "/", k), strings.Repeat("v", 440)))
				}
			}
			n.stop()
			n.start()
			defer n.stop()
			cached := key(cold + 2)
			n.call(0, get(cached))

			var answered, cachedAnswered atomic.Int32
			send := func(c shard.Command, count *atomic.Int32) {
				n.store.Execute(request(n.target(0), c), func(p shard.Response) {
					if count.Add(1); p.Err != nil {
						t.Error(p.Err)
					}
				})
			}
			fs.gate.Lock()
			open := sync.OnceFunc(fs.gate.Unlock)
			defer open()
			r, _ := n.store.Replica(2)
			r.allocator.mu.Lock()
			r.allocator.state = allocatorRunning // so the puts share a batch
			r.allocator.mu.Unlock()
			for i := range cold {
				send(command(key(1+i)), &answered) // the start has read the first block
			}
			r.allocator.run()
			waittest.Until(t, "all wait for the disk", func() bool { return fs.waiting.Load() >= cold })
			send(get(cached), &cachedAnswered)
			waittest.Until(t, "the cached key is served", func() bool { return cachedAnswered.Load() == 1 })
			open()
			waittest.Until(t, "all are served", func() bool { return answered.Load() == cold })
		})
	}
}

// waitingView reports a wait for the disk for each row.
type waitingView struct {
	view
	perRow, waited time.Duration
}

func (v *waitingView) Row(key []byte, at shard.Revision) (shard.Row, bool, error) {
	v.waited += v.perRow
	return v.view.Row(key, at)
}

func (v *waitingView) DiskWait() time.Duration { return v.waited }

func TestStepsFollowTheDisk(t *testing.T) {
	h, _, g := newTestShard(t)
	open := h.store.openView
	// serve returns the steps that 64 gets have submitted at once.
	serve := func(perRow time.Duration) int {
		h.store.openView = func() view { return &waitingView{view: open(), perRow: perRow} }
		for range 64 {
			h.send(target(g.id), get("\x02c"))
		}
		g.confirm(nil)
		steps := h.store.reads.gets.starting
		h.env.Drain()
		h.checkIdle()
		return steps
	}
	for _, x := range []struct {
		perRow time.Duration
		steps  int
	}{{0, 1}, {2 * time.Millisecond, 64}, {100 * time.Microsecond, 12}, {0, 1}} {
		for range 20 {
			serve(x.perRow)
		}
		if steps := serve(x.perRow); steps < x.steps*3/4 || steps > x.steps {
			t.Errorf("%v for each row: %d steps, want about %d", x.perRow, steps, x.steps)
		}
	}
}
