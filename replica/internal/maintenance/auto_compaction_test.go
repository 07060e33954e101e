package maintenance

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/etcd/autocompact"
	"github.com/kiloraft/kiloraft/shard"
)

// historyTest is a cluster of one node with one key. Its retention is ten minutes.
type historyTest struct {
	*testStore
	meta, r *fakeReplica
	log     strings.Builder
}

var compactionOff = autocompact.Policy{Off: true}

func newHistoryTest(t *testing.T, rules autocompact.Rules) *historyTest {
	h := &historyTest{testStore: newTestStore(t, longRetention)}
	h.revisions.alone, h.cfg.Logger = true, slog.New(slog.NewTextHandler(&h.log, nil))
	h.meta, h.r = h.addShard(shard.MetaID, "\x01", "\x02"), h.addShard(7, "\x02b", "\x02m")
	h.SetCompaction(rules)
	return h
}

// write puts 100 bytes once a minute.
func (h *historyTest) write(minutes int) {
	for range minutes {
		h.r.put("\x02k", strings.Repeat("v", 98))
		h.activity.Newest = h.revisions.next
		h.runFor(time.Minute)
	}
}

func (h *historyTest) compact(r shard.Revision) { h.requested, h.revisions.compacted = r, r }

// restart forgets all samples.
func (h *historyTest) restart() {
	h.r.Tracker = h.NewTracker(h.r, 7, 1)
	h.trackers[1], h.compaction = h.r.Tracker, compaction{m: h.Manager}
}

// expectKept checks the number of revisions above the compacted one, and that GC follows.
func (h *historyTest) expectKept(least, most int) {
	h.t.Helper()
	kept, stored := int(h.revisions.next-h.revisions.compacted), h.versions("\x02k")
	if kept < least || kept > most || stored < kept || stored > 2*max(most, 12) {
		h.t.Fatalf("%d revisions are kept, want %d to %d; %d are stored", kept, least, most, stored)
	}
}

func TestRetentionOutlastsEveryCompaction(t *testing.T) {
	for _, rules := range []autocompact.Rules{{}, {Policy: compactionOff}, {Policy: compactionOff, QuotaBytes: 1},
		{Policy: autocompact.Policy{Period: time.Minute}}, {Policy: autocompact.Policy{Period: 8 * time.Hour}},
		{Policy: autocompact.Policy{Revisions: 1}}} {
		h := newHistoryTest(t, rules)
		for range 40 {
			h.write(1)
			h.compact(h.revisions.next)
			if threshold, last := h.r.revisions(); (threshold > 0 && last-threshold < 9) || last-threshold > 12 {
				t.Fatalf("%#v: threshold %d at revision %d", rules, threshold, last)
			}
		}
	}
}

func TestHistoryIsKeptUntilAClientCompacts(t *testing.T) {
	h := newHistoryTest(t, autocompact.Rules{Policy: compactionOff})
	h.write(300)
	h.expectKept(300, 300)
	if n := len(h.r.history.samples); n > revisionSamplesMax || h.Stats().GCThresholdsProposed > 0 {
		t.Errorf("%d samples, %+v", n, h.Stats())
	}
	h.restart()
	for _, r := range []shard.Revision{100, 250} {
		h.compact(r)
		h.runFor(12 * time.Minute)
		if n := h.versions("\x02k"); n != 302-int(r) || h.revisions.compacted != r {
			t.Errorf("%d versions after a compaction at %d", n, r)
		}
	}
}

func TestScheduledCompaction(t *testing.T) {
	for policy, least := range map[autocompact.Policy]int{
		{Period: time.Hour}: 59, {Period: 2 * time.Minute}: 1, {Revisions: 40}: 40,
	} {
		h := newHistoryTest(t, autocompact.Rules{Policy: policy})
		h.meta.status.Leading = false
		h.write(70)
		h.expectKept(70, 70)
		h.meta.status.Leading = true
		h.write(3)
		for range 100 {
			h.write(1)
			h.expectKept(least, least+7)
		}
		if h.HistoryDrops() > 0 || len(h.compaction.schedule.pending) > stepsPerPeriod+1 {
			t.Errorf("%v: %d drops, %+v", policy, h.HistoryDrops(), h.compaction.schedule)
		}
	}
}

func TestQuotaDropsTheOldestHistory(t *testing.T) {
	h := newHistoryTest(t, autocompact.Rules{Policy: compactionOff, QuotaBytes: 100 * 100})
	h.write(99)
	h.expectKept(99, 99)
	for range 8 {
		h.write(40)
		h.expectKept(88, 100)
		h.restart()
	}
	h.write(20)
	h.r.state.Descriptor.Span.End, h.r.state.Bytes = []byte("\x02z"), h.r.state.Bytes+1<<30 // a merge with an old shard
	h.write(20)
	h.expectKept(88, 101)
	if h.HistoryDrops() == 0 || !strings.Contains(h.log.String(), "--quota-backend-bytes") {
		t.Errorf("%d drops, and the log %s", h.HistoryDrops(), &h.log)
	}
}

func TestLargeValuesOfThePastAreNoHistoryAfterAStart(t *testing.T) {
	h := newHistoryTest(t, autocompact.Rules{Policy: compactionOff})
	h.r.state.Bytes = 1 << 30
	h.write(50)
	h.compact(10)
	h.write(5)
	h.restart()
	h.r.EstimateFromTables()
	h.SetCompaction(autocompact.Rules{Policy: compactionOff, QuotaBytes: 1 << 20})
	h.write(15)
	h.expectKept(60, 60)
}

func TestLowDiskDropsTheOldestHistory(t *testing.T) {
	h := newHistoryTest(t, autocompact.Rules{Policy: compactionOff})
	h.write(200)
	h.SetCompaction(autocompact.Rules{Policy: compactionOff, Pressure: 50})
	h.write(60)
	h.expectKept(88, 101)
	h.SetCompaction(autocompact.Rules{Policy: compactionOff, Pressure: 100})
	h.write(15)
	h.expectKept(9, 12)
	if !strings.Contains(h.log.String(), "under pressure") {
		t.Error(&h.log)
	}
}

func TestBackupHoldBeginsAfterThePeriod(t *testing.T) {
	h := newHistoryTest(t, autocompact.Rules{Policy: autocompact.Policy{Period: time.Hour}})
	h.SetBackupHold(30 * time.Minute)
	h.SetBackupPosition(3)
	h.write(90)
	if threshold, _ := h.r.revisions(); threshold != 3 {
		t.Errorf("threshold %d within the hold", threshold)
	}
	h.write(30)
	if threshold, _ := h.r.revisions(); threshold < 20 {
		t.Errorf("threshold %d after the hold", threshold)
	}
}

func TestQuotaCountsNoByteTwice(t *testing.T) {
	for name, arrive := range map[string]func(*fakeReplica){
		"split":    func(r *fakeReplica) { r.state.Applied = 0; r.Created() },
		"start":    func(r *fakeReplica) { r.state.Applied = 100; r.state.Bytes += IndexedBytesMin; r.Created() },
		"snapshot": func(r *fakeReplica) { r.Inherit(r.state.Bytes); r.SnapshotInstalled() },
	} {
		t.Run(name, func(t *testing.T) {
			h := newHistoryTest(t, autocompact.Rules{Policy: compactionOff, QuotaBytes: 100 * 100})
			h.write(80)
			child := h.addShard(8, "\x02m", "\x02z")
			child.state.LastRevision, child.state.Bytes = h.r.state.LastRevision, h.r.state.Bytes/2
			arrive(child)
			h.write(19)
			h.expectKept(99, 99)
			h.write(40)
			h.expectKept(88, 100)
		})
	}
}

func TestMergeAndSplitBetweenTwoTicksAddNoHistory(t *testing.T) {
	h := newHistoryTest(t, autocompact.Rules{Policy: compactionOff, QuotaBytes: 100 * 100})
	h.write(150)
	h.r.Inherit(1 << 30)
	h.r.state.Bytes += 1 << 30
	h.r.state.Descriptor.Epoch.Version += 2
	h.write(20)
	h.expectKept(88, 101)
}
