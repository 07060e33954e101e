package sim

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// All clients append to one outbox, and each follows it with a cursor of its own. The outbox lies behind the other keys
// of the workload, so only its readers and the ends of leases delete its keys.
var (
	outboxPrefix = shard.UserKey([]byte("\xff\xfeoutbox/"))
	outboxEnd    = shard.UserKey([]byte("\xff\xfeoutbox0"))
	// An add to one of these moves the anchor of a batch, so that its append waits in a part.
	outboxCounters = [][]byte{shard.UserKey([]byte("\x00count")), shard.UserKey([]byte("\xff\xffcount"))}
)

const outboxPauseMax = 40 * time.Millisecond

// OutboxCounts counts the acknowledged batches that have appended, and the keys that readers have got.
type OutboxCounts struct{ Appended, Read int }

// outboxPass is what a reader has got at one revision, after its cursor.
type outboxPass struct {
	client   int
	cursor   []byte
	revision shard.Revision
	rows     []shard.Row
}

// afterOutboxPause calls f after a random pause, unless the workload has stopped.
func (wc *workloadClient) afterOutboxPause(f func()) {
	w := wc.workload
	wc.env.after(w.cluster.loop.between(0, max(outboxPauseMax, w.cfg.Think)), "think", func() {
		if !w.stopped {
			f()
		}
	})
}

// scheduleAppend runs batches with appends, one after the other.
func (wc *workloadClient) scheduleAppend() {
	w, l := wc.workload, wc.workload.cluster.loop
	wc.afterOutboxPause(func() {
		var c *MultiOp
		c = wc.runMultiOp(wc.randomAppend(), l.between(wc.timeoutMax/10, wc.timeoutMax), 0, func() {
			if c != nil && c.Outcome == done && c.Result.Found {
				w.Outbox.Appended++
			}
			wc.scheduleAppend()
		})
	})
}

func (wc *workloadClient) randomAppend() shard.Command {
	w, l := wc.workload, wc.workload.cluster.loop
	cmd := shard.Command{Kind: shard.KindBatch}
	switch key := w.keys[l.rand.IntN(len(w.keys))]; l.rand.IntN(6) {
	case 0:
		cmd = wc.transaction(key)
	case 1:
		cmd.Then = append(cmd.Then, wc.batchOp(key))
	case 2, 3:
		cmd.Then = append(cmd.Then, shard.BatchOp{Kind: shard.KindAdd, Key: outboxCounters[l.rand.IntN(2)],
			Delta: l.rand.Int64N(smallDeltaMax)})
	}
	floor := w.observed.newestRevision()
	if l.rand.IntN(8) == 0 { // its client has been idle
		floor = shard.Revision(l.rand.Uint64N(uint64(floor) + 1))
	}
	for position := range 1 + l.rand.IntN(2) {
		o := shard.NewAppend(outboxPrefix, []byte("/x")[:l.rand.IntN(3)], position, floor)
		o.Value, o.Lease = []byte(w.value(wc.id)), w.randomLease()
		cmd.Then = append(cmd.Then, o)
	}
	return cmd
}

// followOutbox scans after a cursor again and again, and sometimes deletes what it has read.
func (wc *workloadClient) followOutbox(cursor []byte, atNewest bool) {
	w, l := wc.workload, wc.workload.cluster.loop
	wc.afterOutboxPause(func() {
		cmd := shard.Command{Kind: shard.KindScan, Start: cursor, End: outboxEnd, AtNewest: atNewest}
		if !atNewest && l.rand.IntN(4) == 0 {
			cmd.Stale, cmd.AnyReplica = true, true
		}
		wc.scanOutbox(cmd, &outboxPass{client: wc.id, cursor: cursor}, func(p *outboxPass, unread bool) {
			if n := len(p.rows); n > 0 {
				w.outboxPasses, w.Outbox.Read = append(w.outboxPasses, p), w.Outbox.Read+n
				cursor = append(bytes.Clone(p.rows[n-1].Key), 0)
			}
			next := func() { wc.followOutbox(cursor, unread) }
			if len(p.rows) == 0 || l.rand.IntN(8) > 0 {
				next()
				return
			}
			wc.runMultiOp(w.trimOutbox(cursor), wc.timeoutMax, 0, next)
		})
	})
}

// scanOutbox reads pages as the client library does. The latest state of one shard says nothing of the next one, so
// such a scan ends at the boundary, and reports that it has left some shards unread.
func (wc *workloadClient) scanOutbox(cmd shard.Command, p *outboxPass, then func(p *outboxPass, unread bool)) {
	wc.do(cmd, router.Options{Timeout: wc.timeoutMax}, 0, func(res shard.Result, err error) {
		wc.traceScan(&cmd, &res, err)
		if err != nil {
			then(p, false)
			return
		}
		wc.checkPage(&cmd, &res)
		if p.rows = append(p.rows, res.Clone().Rows...); p.revision == 0 {
			p.revision = res.Revision
		}
		if isLatest := !cmd.AtNewest && !cmd.Stale && cmd.Revision == 0; res.Resume == nil || isLatest {
			then(p, res.Resume != nil)
			return
		}
		cmd.Start, cmd.Revision, cmd.AtNewest = bytes.Clone(res.Resume), p.revision, false
		wc.scanOutbox(cmd, p, then)
	})
}

// trimOutbox returns a command that deletes keys before a cursor. Its start is unique, and names it.
func (w *Workload) trimOutbox(cursor []byte) shard.Command {
	w.valuesMade++
	span := shard.Span{Start: fmt.Appendf(bytes.Clone(outboxPrefix), "!%d", w.valuesMade), End: cursor}
	if w.cluster.loop.rand.IntN(4) == 0 {
		return w.largeDelete(span)
	}
	return shard.Command{Kind: shard.KindDeleteRange, Start: span.Start, End: span.End, Limit: shard.DeleteRangeMax}
}

// randomStamp returns a key near the newest one of the outbox, before or after it.
func (w *Workload) randomStamp() []byte {
	revision := max(w.observed.newestRevision()+shard.Revision(w.cluster.loop.rand.IntN(300)), 100) - 100
	return shard.StampsAbove(outboxPrefix, revision).Start
}

// isOutboxAnchor reports whether a key is the start of an append's range.
func isOutboxAnchor(key string) bool {
	start := shard.StampsAbove(outboxPrefix, 0).Start
	return len(key) == len(start) && strings.HasPrefix(key, string(outboxPrefix)+"0")
}

func isOfOutbox(key []byte) bool {
	return bytes.HasPrefix(key, outboxPrefix) || bytes.Equal(key, outboxCounters[0]) || bytes.Equal(key, outboxCounters[1])
}

func (w *Workload) checkOutboxRow(row *shard.Row, at shard.Revision) error {
	if v := w.cluster.checker.writes.model.get(string(row.Key), at); v.revision != row.Revision || v.value != string(row.Value) {
		return fmt.Errorf("a read at revision %d contradicts the logs: it has %q of revision %d", at, row.Key, row.Revision)
	}
	return nil
}

// checkOutbox rejects a pass that has moved its cursor over a key, unless that was deleted before.
func (w *Workload) checkOutbox() error {
	m := w.cluster.checker.writes.model
	for _, p := range w.outboxPasses {
		for _, row := range p.rows {
			if err := w.checkOutboxRow(&row, p.revision); err != nil {
				return err
			}
		}
		for _, key := range m.keysIn(shard.Span{Start: p.cursor, End: p.rows[len(p.rows)-1].Key}) {
			put := slices.IndexFunc(m.versions[key], func(v version) bool { return v.found && v.marker == 0 })
			gone := put < 0 || (m.versions[key][put].revision <= p.revision && !m.get(key, p.revision).found)
			if !gone && !slices.ContainsFunc(p.rows, func(r shard.Row) bool { return string(r.Key) == key }) {
				return fmt.Errorf("a reader of the outbox has missed a key: client %d has passed %q at revision %d",
					p.client, key, p.revision)
			}
		}
	}
	return nil
}
