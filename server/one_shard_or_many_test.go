package server

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"pgregory.net/rapid"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// TestOneShardAnswersAsMany runs random programs on a cluster with one shard, and on one where the keys of most
// batches lie in several. Only the numbers of the revisions may differ.
func TestOneShardAnswersAsMany(t *testing.T) {
	one, many := openWithShards(t, 1), openWithShards(t, 16)
	rapid.Check(t, func(rt *rapid.T) {
		steps := rapid.SliceOfN(rapid.Custom(drawStep), 1, 12).Draw(rt, "steps")
		answers := one.run(t, steps)
		for i, answer := range many.run(t, steps) {
			if answer != answers[i] {
				rt.Fatalf("step %d returns\n%s\nin one shard, and in many\n%s\nafter\n%s", i, answers[i], answer, strings.Join(answers[:i], "\n"))
			}
		}
	})
}

func openWithShards(t *testing.T, shards int) *programRun {
	conn := startServerWith(t, shards, func(*Config) {})
	c, err := client.Open(t.Context(), client.Options{Endpoints: []string{strings.TrimPrefix(conn.Target(), "passthrough:///")}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return &programRun{Client: c, conn: conn, t: t}
}

// programRun is a cluster with the revisions of a program's steps. Programs name revisions by their step.
type programRun struct {
	*client.Client
	conn   *grpc.ClientConn
	t      *testing.T
	writes []client.Revision // of the last write until each step
	states []client.Revision // at which the state after each step can be read
}

// A step returns the answer of a cluster as text, and a revision at which the state after it can be read; 0: that
// of the step before.
type step func(h *programRun) (answer string, state client.Revision)

// run runs a program on an empty keyspace.
func (h *programRun) run(t *testing.T, steps []step) (answers []string) {
	if _, err := h.DeleteRange(t.Context(), nil, nil); err != nil {
		t.Fatal(err)
	}
	begin, err := h.Revision(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	h.writes, h.states = []client.Revision{begin}, []client.Revision{begin}
	for _, do := range steps {
		answer, state := do(h)
		answers = append(answers, answer)
		h.states = append(h.states, max(state, h.states[len(h.states)-1]))
	}
	return answers
}

// wrote records the revision of a write, and returns its name.
func (h *programRun) wrote(r client.Revision) string {
	if r != 0 {
		if r <= h.states[len(h.states)-1] {
			return fmt.Sprintf("revision %d after %d", r, h.states[len(h.states)-1])
		}
		h.writes = append(h.writes, r)
	}
	return h.name(r)
}

// name returns which write had a revision.
func (h *programRun) name(r client.Revision) string {
	if r == 0 {
		return "@-"
	}
	return fmt.Sprintf("@%d", slices.Index(h.writes, r))
}

func (h *programRun) rows(rows []client.KeyValue) string {
	var b strings.Builder
	for _, kv := range rows {
		fmt.Fprintf(&b, " %q=%q%s", kv.Key, kv.Value, h.name(kv.Revision))
	}
	return b.String()
}

// keys is the number of keys that programs use. They are spread over all shards.
const keys = 24

func drawKey(t *rapid.T) []byte { return programKey(rapid.IntRange(0, keys-1).Draw(t, "key")) }

func programKey(i int) []byte { return []byte{byte(i * 256 / keys), 'k'} }

// drawRange returns the bounds of a range, which may be unbounded.
func drawRange(t *rapid.T) (start, end []byte) {
	from := rapid.IntRange(0, keys-1).Draw(t, "start")
	to := rapid.IntRange(from+1, keys).Draw(t, "end")
	if from > 0 {
		start = programKey(from)
	}
	if to < keys {
		end = programKey(to)
	}
	return start, end
}

func drawValue(t *rapid.T) []byte { return []byte(rapid.StringMatching("[abc]?").Draw(t, "value")) }

func drawStep(t *rapid.T) step {
	return rapid.SampledFrom([]func(*rapid.T) step{drawBatch, drawBatch, drawTransaction, drawOldScan}).Draw(t, "kind")(t)
}

// drawOldScan returns a step that reads the state after an earlier step.
func drawOldScan(t *rapid.T) step {
	o := drawScan(t)
	after := rapid.IntRange(0, 12).Draw(t, "after")
	return func(h *programRun) (string, client.Revision) {
		o := o
		o.Revision = h.states[after%len(h.states)]
		rows, _, err := h.ScanPage(h.t.Context(), o)
		return fmt.Sprintf("scan after step %d: %s, %v", after%len(h.states), h.rows(rows), err), 0
	}
}

func drawScan(t *rapid.T) client.ScanOptions {
	start, end := drawRange(t)
	return client.ScanOptions{Start: start, End: end, Limit: rapid.IntRange(0, 4).Draw(t, "limit"), Reverse: rapid.Bool().Draw(t, "reverse"), KeysOnly: rapid.Bool().Draw(t, "keys only")}
}

func drawBatch(t *rapid.T) step {
	compares := rapid.SliceOfN(rapid.Custom(drawCompare), 0, 3).Draw(t, "compares")
	then, otherwise := drawList(t), drawList(t)
	return func(h *programRun) (string, client.Revision) {
		q := client.BatchRequest{Then: then, Else: otherwise}
		for _, compare := range compares {
			q.Compares = append(q.Compares, compare(h))
		}
		res, err := h.Batch(h.t.Context(), q)
		revision := ""
		if slices.ContainsFunc(then, isWrite) || slices.ContainsFunc(otherwise, isWrite) {
			revision = h.wrote(res.Revision)
		} else if err == nil {
			h.repeatGets(&res)
		}
		var b strings.Builder
		fmt.Fprintf(&b, "batch of %d compares: %v %s, %v", len(compares), res.Held, revision, err)
		for i, r := range res.Results {
			list := then
			if !res.Held {
				list = otherwise
			}
			fmt.Fprintf(&b, "\n    %v %q-%q: %q%s%s, more %v, deleted %d", list[i].Kind, list[i].Key, list[i].End, r.Value, h.name(r.Revision), h.rows(r.Rows), r.More, r.Deleted)
		}
		return b.String(), res.Revision
	}
}

// repeatGets repeats the gets of a batch that could only read, at its revision.
func (h *programRun) repeatGets(res *client.BatchResult) {
	for _, r := range res.Results {
		if r.Rows != nil || r.Revision == 0 {
			continue
		}
		if again, err := h.GetAt(h.t.Context(), r.Key, res.Revision); err != nil || again.Revision != r.Revision {
			h.t.Errorf("%q had revision %d in a batch at %d, and there it has %d: %v", r.Key, r.Revision, res.Revision, again.Revision, err)
		}
	}
}

// drawCompare returns a compare whose revision is that of an earlier step.
func drawCompare(t *rapid.T) func(*programRun) client.Compare {
	key, value, after := drawKey(t), drawValue(t), rapid.IntRange(0, 12).Draw(t, "after")
	start, end := drawRange(t)
	kind := rapid.IntRange(0, 5).Draw(t, "condition")
	return func(h *programRun) client.Compare {
		switch kind {
		case 0:
			return client.Compare{Key: key, If: client.IfAbsent()}
		case 1:
			return client.Compare{Key: key, If: client.IfPresent()}
		case 2:
			return client.Compare{Key: key, If: client.IfValue(value)}
		case 3:
			return client.Compare{Key: key, If: client.IfRevision(h.writes[after%len(h.writes)])}
		}
		return client.Unchanged(start, end, h.states[after%len(h.states)])
	}
}

// drawList returns operations of a batch, which write no key twice.
func drawList(t *rapid.T) (ops []client.BatchOp) {
	for _, o := range rapid.SliceOfN(rapid.Custom(drawOp), 0, 6).Draw(t, "operations") {
		if !isWrite(o) || !slices.ContainsFunc(ops, func(earlier client.BatchOp) bool { return isWrite(earlier) && overlap(o, earlier) }) {
			ops = append(ops, o)
		}
	}
	return ops
}

func isWrite(o client.BatchOp) bool { return o.Kind != shard.KindGet && o.Kind != shard.KindScan }

// overlap reports whether two writes have a key in common.
func overlap(a, b client.BatchOp) bool {
	endsBefore := func(a, b client.BatchOp) bool {
		if a.Kind == shard.KindDeleteRange {
			return len(a.End) > 0 && bytes.Compare(a.End, b.Key) <= 0
		}
		return bytes.Compare(a.Key, b.Key) < 0
	}
	return !endsBefore(a, b) && !endsBefore(b, a)
}

func drawOp(t *rapid.T) client.BatchOp {
	switch rapid.IntRange(0, 5).Draw(t, "operation") {
	case 0:
		return client.GetOp(drawKey(t))
	case 1:
		return client.DeleteOp(drawKey(t))
	case 2:
		return client.DeleteRangeOp(drawRange(t))
	case 3:
		o := drawScan(t)
		return client.BatchOp{Kind: shard.KindScan, Key: o.Start, End: o.End, Limit: o.Limit, Reverse: o.Reverse, KeysOnly: o.KeysOnly}
	}
	return client.PutOp(drawKey(t), drawValue(t))
}

var errGivenUp = errors.New("given up")

// drawTransaction returns a step that calls Transact.
func drawTransaction(t *rapid.T) step {
	ops := rapid.SliceOfN(rapid.Custom(drawTxOp), 1, 6).Draw(t, "operations")
	givesUp := rapid.IntRange(0, 9).Draw(t, "gives up") == 9
	return func(h *programRun) (string, client.Revision) {
		var b strings.Builder
		r, err := h.Transact(h.t.Context(), func(tx *client.Tx) error {
			// Attempts differ: the last transaction may still hold keys in other shards.
			b.Reset()
			b.WriteString("transaction:")
			for _, do := range ops {
				fmt.Fprintf(&b, "\n    %s", do(h, tx))
			}
			if givesUp {
				return errGivenUp
			}
			return nil
		})
		fmt.Fprintf(&b, "\n    committed %s, %v", h.wrote(r), err)
		return b.String(), r
	}
}

// drawTxOp returns an operation of a transaction, which returns its answer as text.
func drawTxOp(t *rapid.T) func(*programRun, *client.Tx) string {
	switch rapid.IntRange(0, 4).Draw(t, "operation") {
	case 0:
		key, value := drawKey(t), drawValue(t)
		return func(_ *programRun, tx *client.Tx) string {
			return fmt.Sprintf("put %q=%q: %v", key, value, tx.Put(key, value))
		}
	case 1:
		key := drawKey(t)
		return func(_ *programRun, tx *client.Tx) string { return fmt.Sprintf("delete %q: %v", key, tx.Delete(key)) }
	case 2:
		key := drawKey(t)
		return func(h *programRun, tx *client.Tx) string {
			kv, err := tx.Get(key)
			return fmt.Sprintf("get %q: %q%s, %v", key, kv.Value, h.name(kv.Revision), err)
		}
	case 3:
		start, end := drawRange(t)
		return func(_ *programRun, tx *client.Tx) string {
			n, err := tx.DeleteRange(start, end)
			return fmt.Sprintf("delete %q-%q: %d, %v", start, end, n, err)
		}
	}
	o := drawScan(t)
	return func(h *programRun, tx *client.Tx) string {
		var rows []client.KeyValue
		for kv, err := range tx.Scan(o) {
			if err != nil {
				return err.Error()
			}
			rows = append(rows, kv)
		}
		return fmt.Sprintf("scan %q-%q: %s", o.Start, o.End, h.rows(rows))
	}
}
