package robustness

// etcd's checker expects consecutive revisions, and reads the committed requests from etcd's WAL. Kiloraft may skip
// revisions and has no such WAL, so this file derives both from the events that the watches of all keys received.

import (
	"cmp"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap/zaptest"
)

// check applies the edits to the reports in a directory, adapts them, and returns the verdict of etcd's checker.
func check(t *testing.T, load traffic.Traffic, dir string, edits ...func(report.ClientReport)) error {
	reports, err := report.LoadClientReports(dir)
	require.NoError(t, err)
	h := newHistory(t, reports)
	for i, r := range reports {
		for _, edit := range edits {
			edit(r)
		}
		reports[i].KeyValue = nil
		for _, op := range r.KeyValue {
			if op, ok := h.resolve(op); ok {
				reports[i].KeyValue = append(reports[i].KeyValue, h.renumber(op))
			}
		}
		for j := range r.Watch {
			h.renumberWatch(&r.Watch[j])
		}
	}
	t.Logf("%d revisions have events, and the last is %d", len(h.revisions), slices.Max(h.revisions))
	config := validate.Config{ExpectRevisionUnique: load.ExpectUniqueRevision()}
	return validate.ValidateAndReturnVisualize(zaptest.NewLogger(t), config, reports, h.requests, time.Minute).Error()
}

// history is what the watches of all keys received. The checker compares every watch with it.
type history struct {
	t         *testing.T
	revisions []int64                         // with events, in ascending order
	writes    map[int64][]model.EtcdOperation // by revision, in key order
	received  map[int64]time.Duration         // by revision
	requests  []model.EtcdRequest             // in place of the WAL
}

func newHistory(t *testing.T, reports []report.ClientReport) *history {
	h := &history{t: t, writes: map[int64][]model.EtcdOperation{}, received: map[int64]time.Duration{}}
	for _, r := range reports {
		for _, w := range r.Watch {
			if w.Request.Key != "" {
				continue
			}
			for _, response := range w.Responses {
				writes := map[int64][]model.EtcdOperation{}
				for _, e := range response.Events {
					write := model.EtcdOperation{Type: e.Type, Put: model.PutOptions{Key: e.Key, Value: e.Value}}
					if e.Type == model.DeleteOperation {
						write = model.EtcdOperation{Type: e.Type, Delete: model.DeleteOptions{Key: e.Key}}
					}
					writes[e.Revision] = append(writes[e.Revision], write)
					h.received[e.Revision] = min(response.Time, cmp.Or(h.received[e.Revision], response.Time))
				}
				maps.Copy(h.writes, writes)
			}
		}
	}
	h.revisions = slices.Sorted(maps.Keys(h.writes))
	for _, revision := range h.revisions {
		txn := &model.TxnRequest{OperationsOnSuccess: h.writes[revision]}
		h.requests = append(h.requests, model.EtcdRequest{Type: model.Txn, Txn: txn})
	}
	return h
}

// resolve matches a transaction with its events, and returns false if it failed without an effect. It relies on every
// put having a unique value, and on no failure branch writing.
func (h *history) resolve(op porcupine.Operation) (porcupine.Operation, bool) {
	request, response := op.Input.(model.EtcdRequest), op.Output.(model.MaybeEtcdResponse)
	if request.Txn == nil || (response.Txn != nil && response.Txn.Failure) {
		return op, true
	}
	var writes []model.EtcdOperation
	for i, o := range request.Txn.OperationsOnSuccess {
		o.Put.LeaseID = 0 // events are recorded without it
		deletes := o.Type == model.DeleteOperation && (response.Txn == nil || response.Txn.Results[i].Deleted > 0)
		if deletes || o.Type == model.PutOperation {
			writes = append(writes, o)
		}
	}
	if response.Error == "" {
		if len(writes) > 0 {
			require.ElementsMatch(h.t, writes, h.writes[response.Revision], "events of revision %d", response.Revision)
		}
		return op, true
	}
	put := slices.IndexFunc(writes, func(o model.EtcdOperation) bool { return o.Type == model.PutOperation })
	for _, revision := range h.revisions {
		received := h.received[revision].Nanoseconds()
		happened := func(o model.EtcdOperation) bool { return slices.Contains(h.writes[revision], o) }
		if put >= 0 && happened(writes[put]) {
			op.Output = model.MaybeEtcdResponse{Persisted: true, PersistedRevision: revision}
			op.Return = max(op.Return, received)
			return op, true
		}
		if put < 0 && received > op.Call && slices.ContainsFunc(writes, happened) {
			// The event may belong to a lease revocation, so the outcome has to stay unknown. The checker would
			// attribute it to a delete that occurs only once. Repeating the deletes prevents that, and has no effect.
			request.Txn.OperationsOnSuccess = append(request.Txn.OperationsOnSuccess, writes...)
			return op, true
		}
	}
	return op, false
}

// floor returns the consecutive number of the last revision with events at or before a revision.
func (h *history) floor(revision int64) int64 {
	count, _ := slices.BinarySearch(h.revisions, revision+1)
	return min(revision, int64(count)+1)
}

// ceiling returns the consecutive number of the first revision with events at or after a revision.
func (h *history) ceiling(revision int64) int64 { return h.floor(revision-1) + 1 }

// renumberWrite renumbers the revision of a write, which must have events. Zero stands for a missing key.
func (h *history) renumberWrite(revision *int64) {
	require.True(h.t, *revision == 0 || h.writes[*revision] != nil, "revision %d has no events", *revision)
	*revision = h.floor(*revision)
}

func (h *history) renumber(op porcupine.Operation) porcupine.Operation {
	request, response := op.Input.(model.EtcdRequest), op.Output.(model.MaybeEtcdResponse)
	response.Revision, response.PersistedRevision = h.floor(response.Revision), h.floor(response.PersistedRevision)
	renumberKeys := func(r model.RangeResponse) {
		for i := range r.KVs {
			h.renumberWrite(&r.KVs[i].ModRevision)
		}
	}
	switch {
	case response.Range != nil:
		request.Range.Revision = h.floor(request.Range.Revision)
		renumberKeys(*response.Range)
	case request.Txn != nil:
		for i := range request.Txn.Conditions {
			h.renumberWrite(&request.Txn.Conditions[i].ExpectedRevision)
		}
		for _, result := range cmp.Or(response.Txn, &model.TxnResponse{}).Results {
			renumberKeys(result.RangeResponse)
		}
	case response.ClientError == mvcc.ErrFutureRev.Error():
		request.Compact.Revision = h.ceiling(request.Compact.Revision)
	case request.Compact != nil:
		if response.Error != "" { // the checker drops a failed compaction that the WAL lacks
			h.requests = append(h.requests, request)
		}
		if response.Compact != nil && h.writes[request.Compact.Revision] == nil { // it may share its number
			response = model.MaybeEtcdResponse{Persisted: true}
		}
		request.Compact.Revision = h.floor(request.Compact.Revision)
	}
	op.Output = response
	return op
}

func (h *history) renumberWatch(w *model.WatchOperation) {
	w.Request.Revision = h.ceiling(w.Request.Revision)
	for i, response := range w.Responses {
		w.Responses[i].Revision = h.floor(response.Revision)
		for j, e := range response.Events {
			h.renumberWrite(&response.Events[j].Revision)
			if e.PrevValue != nil {
				h.renumberWrite(&e.PrevValue.ModRevision)
			}
		}
	}
}
