package client_test

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// largeRange is a range whose keys are put by one test.
type largeRange struct {
	*client.Client
	etcd       etcdpb.KVClient
	t          *testing.T
	prefix     string
	start, end []byte
}

// allKeys starts a cluster, and returns the range of all its keys.
func allKeys(t *testing.T, shards int) largeRange {
	cluster := clustertest.Start(t, clustertest.Config{Shards: shards})
	return largeRange{Client: cluster.Client(), etcd: etcdpb.NewKVClient(cluster.Conn()), t: t}
}

func (r largeRange) key(i int) []byte { return fmt.Appendf(nil, "%s%05d", r.prefix, i) }

func (r largeRange) fill(keys int, opts ...client.CallOption) {
	var puts []client.BatchOp
	for i := range keys {
		puts = append(puts, client.PutOp(r.key(i), []byte("v")))
	}
	for ops := range slices.Chunk(puts, shard.BatchOpsMax) {
		must(r.Batch(r.t.Context(), client.BatchRequest{Then: ops}, opts...))
	}
}

// expect checks the number of keys just before a revision, and at it.
func (r largeRange) expect(revision client.Revision, before, after int64) {
	r.t.Helper()
	for at, want := range map[client.Revision]int64{revision - 1: before, revision: after} {
		if keys := must(r.Count(r.t.Context(), r.start, r.end, at)); keys != want {
			r.t.Errorf("%d keys at revision %d instead of %d, after a delete at %d", keys, at, want, revision)
		}
	}
}

func etcdDelete(start, end []byte) *etcdpb.RequestOp {
	return &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestDeleteRange{RequestDeleteRange: &etcdpb.DeleteRangeRequest{Key: start, RangeEnd: end, PrevKv: true}}}
}

func TestLargeDeletes(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	all := allKeys(t, 2)
	for name, test := range map[string]func(*testing.T, largeRange){
		"etcd alone":         largeEtcdDelete,
		"OverlappingDeletes": largeEtcdTxn,
		"batch":              largeBatchAnswersLikeASmallOne,
		"operation":          largeDeleteAsOperation,
		"transact":           largeDeleteInTransact,
		"transact beyond":    largeDeleteIsARead,
		"transact replaces":  transactReplacesARange,
		"lease":              largeLease,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, largeRange{Client: all.Client, etcd: all.etcd, t: t, prefix: name + "/", start: []byte(name + "/"), end: []byte(name + "0")})
		})
	}
}

func largeEtcdDelete(t *testing.T, r largeRange) {
	r.fill(2500)
	res := must(r.etcd.DeleteRange(t.Context(), etcdDelete(r.start, r.end).GetRequestDeleteRange()))
	if res.Deleted != 2500 || len(res.PrevKvs) != 2500 || string(res.PrevKvs[2499].Value) != "v" {
		t.Errorf("%d keys are deleted, %d returned", res.Deleted, len(res.PrevKvs))
	}
	r.expect(client.Revision(res.Header.Revision), 2500, 0)
}

func largeEtcdTxn(t *testing.T, r largeRange) {
	r.fill(2500)
	res := must(r.etcd.Txn(t.Context(), &etcdpb.TxnRequest{
		Compare: []*etcdpb.Compare{{Key: r.key(0), Target: etcdpb.Compare_VALUE, TargetUnion: &etcdpb.Compare_Value{Value: []byte("v")}}},
		Success: []*etcdpb.RequestOp{
			etcdDelete(r.key(5), nil),
			etcdDelete(r.key(0), r.key(1500)),
			{Request: &etcdpb.RequestOp_RequestTxn{RequestTxn: &etcdpb.TxnRequest{Success: []*etcdpb.RequestOp{etcdDelete(r.key(1000), r.key(2400))}}}},
			{Request: &etcdpb.RequestOp_RequestPut{RequestPut: &etcdpb.PutRequest{Key: r.key(2400)}}},
			{Request: &etcdpb.RequestOp_RequestRange{RequestRange: &etcdpb.RangeRequest{Key: r.start, RangeEnd: r.end, Limit: 1}}},
		},
	}))
	for i, want := range []int{1, 1499, 900} {
		op := res.Responses[i]
		if nested := op.GetResponseTxn(); nested != nil {
			op = nested.Responses[0]
		}
		if got := op.GetResponseDeleteRange(); got.Deleted != int64(want) || len(got.PrevKvs) != want {
			t.Errorf("delete %d: %d keys are deleted and %d returned, instead of %d", i, got.Deleted, len(got.PrevKvs), want)
		}
	}
	if rest := res.Responses[4].GetResponseRange(); rest.Count != 100 || rest.Kvs[0].Version != 2 {
		t.Errorf("the range after the deletes: %v", rest)
	}
	r.expect(client.Revision(res.Header.Revision), 2500, 100)
}

// The client computes the results of the large form, and the shard those of the small one.
func largeBatchAnswersLikeASmallOne(t *testing.T, r largeRange) {
	lease := must(r.Grant(t.Context(), time.Hour)).ID
	last := client.ScanOp(r.start, r.end)
	last.Reverse, last.Limit = true, 3
	run := func(deleteOp func(start, end []byte) client.BatchOp, condition client.Condition) client.BatchResult {
		must(r.DeleteRange(t.Context(), r.start, r.end))
		r.fill(20)
		filled := must(r.Get(t.Context(), r.key(0))).Revision
		res := must(r.Batch(t.Context(), client.BatchRequest{
			Compares: []client.Compare{{Key: r.key(0), If: condition}},
			Then: []client.BatchOp{client.GetOp(r.key(5)), deleteOp(r.key(3), r.key(9)), client.GetOp(r.key(5)), client.PutOp(r.key(19), []byte("new")),
				client.PutOp(r.key(20), nil), client.DeleteOp(r.key(1)), deleteOp(r.key(7), r.key(18)), deleteOp(r.key(4), r.key(8)),
				client.GetOp(r.key(19)), client.GetOp(r.key(1)), client.ScanOp(r.start, r.end), last},
			Else: []client.BatchOp{client.GetOp(r.key(0))},
		}, client.WithLease(lease)))
		names := map[client.Revision]client.Revision{filled: 1, res.Revision: 2, 0: 0}
		rename := func(kv *client.KeyValue) {
			kv.Revision, kv.CreateRevision, kv.Value = names[kv.Revision], names[kv.CreateRevision], append([]byte{}, kv.Value...)
		}
		for i := range res.Results {
			rename(&res.Results[i].KeyValue)
			for j := range res.Results[i].Rows {
				rename(&res.Results[i].Rows[j])
			}
		}
		res.Revision, res.FailedAt = names[res.Revision], 0 // a large batch does not name the revision of a failure
		return res
	}
	for _, condition := range []client.Condition{client.IfPresent(), client.IfAbsent()} {
		if small, large := run(client.DeleteRangeOp, condition), run(client.DeleteAllOp, condition); !reflect.DeepEqual(small, large) {
			t.Errorf("the small form returns\n%+v\nand the large one\n%+v", small, large)
		}
	}
}

func largeDeleteAsOperation(t *testing.T, r largeRange) {
	r.fill(1500)
	operation := func() client.CallOption { return client.WithOperation(must(r.NewOperation(t.Context()))) }
	if _, err := r.Batch(t.Context(), client.BatchRequest{Then: []client.BatchOp{client.DeleteRangeOp(r.start, r.end)}}, operation()); shard.RefusedInput(err) != shard.InputBatch {
		t.Errorf("an operation that would change its form: %v", err)
	}
	once := operation()
	for _, compares := range [][]client.Compare{nil, {{Key: r.key(0), If: client.IfPresent()}, {Key: []byte("\xff"), If: client.IfAbsent()}}} {
		batch := client.BatchRequest{Compares: compares, Then: []client.BatchOp{client.DeleteAllOp(r.start, r.end)}}
		first := must(r.Batch(t.Context(), batch, once))
		later := must(r.Put(t.Context(), r.key(0), nil))
		if again := must(r.Batch(t.Context(), batch, once)); !reflect.DeepEqual(first, again) || first.Results[0].Deleted == 0 {
			t.Errorf("%+v, and again %+v", first, again)
		}
		if kv := must(r.Get(t.Context(), r.key(0))); kv.Revision != later {
			t.Errorf("%+v", kv)
		}
		once = operation()
	}
}

func largeDeleteInTransact(t *testing.T, r largeRange) {
	r.fill(1500)
	var deleted int
	revision := must(r.Transact(t.Context(), func(tx *client.Tx) error {
		check(tx.Put(r.key(9000), nil))
		deleted = must(tx.DeleteRange(r.start, r.end))
		if tx.Attempt() == 1 {
			must(r.Put(t.Context(), r.key(2000), nil))
		}
		check(tx.Put(r.key(7), []byte("new")))
		if _, err := tx.Get(r.key(8)); !errors.Is(err, client.ErrNotFound) {
			t.Errorf("a deleted key: %v", err)
		}
		for kv, err := range tx.Scan(client.ScanOptions{Start: r.start, End: r.end}) {
			if err != nil || string(kv.Value) != "new" {
				t.Fatalf("%+v, %v", kv, err)
			}
		}
		return nil
	}))
	if deleted != 1502 {
		t.Errorf("%d keys are deleted", deleted)
	}
	r.expect(revision, 1501, 1)
}

// The puts cut the range into more pieces than a batch has operations.
func transactReplacesARange(t *testing.T, r largeRange) {
	r.fill(700)
	r.expect(must(r.Transact(t.Context(), func(tx *client.Tx) error {
		check(tx.Delete(r.key(650)))
		must(tx.DeleteRange(r.start, r.end))
		for i := range 600 {
			check(tx.Put(r.key(i), nil))
		}
		return nil
	})), 700, 600)
}

// Up to its limit the commit compares the deleted range. Beyond that only ClearRange removes it.
func largeDeleteIsARead(t *testing.T, r largeRange) {
	const keys = shard.DeleteRangeVersionsMax
	deleted := 0
	deleteBesidePut := func(tx *client.Tx) (err error) {
		if deleted, err = tx.DeleteRange(r.start, r.end); tx.Attempt() == 1 {
			must(r.Put(t.Context(), r.key(keys), nil))
		}
		return err
	}
	r.fill(keys/2 + 1)
	if r.expect(must(r.Transact(t.Context(), deleteBesidePut)), keys/2+2, 0); deleted != keys/2+2 {
		t.Errorf("%d keys are counted", deleted)
	}

	r.fill(keys + 1)
	_, err := r.Transact(t.Context(), func(tx *client.Tx) error {
		_, err := tx.DeleteRange(r.start, r.end)
		return err
	})
	if !errors.Is(err, client.ErrRangeTooWide) || !strings.Contains(err.Error(), "ClearRange") {
		t.Errorf("beyond the limit: %v", err)
	}
	r.expect(must(r.Transact(t.Context(), func(tx *client.Tx) error {
		check(tx.ClearRange(r.start, r.end))
		for kv, err := range tx.Scan(client.ScanOptions{Start: r.start, End: r.end}) {
			t.Fatalf("%+v, %v", kv, err)
		}
		return tx.Put(r.key(7), nil)
	})), keys+1, 1)
}

func TestClearRange(t *testing.T) {
	t.Parallel()
	r, ctx := allKeys(t, 2), t.Context()
	r.fill(10)
	r.expect(must(r.Transact(ctx, func(tx *client.Tx) error {
		if tx.Attempt() > 1 {
			t.Fatal("a write to the cleared range is a conflict")
		}
		check(tx.Put(r.key(20), nil))
		must(tx.DeleteRange(r.key(0), r.key(2)))
		check(tx.ClearRange(r.key(5), nil))
		check(tx.Put(r.key(6), nil))
		rows := 0
		for _, err := range tx.Scan(client.ScanOptions{}) {
			check(err)
			rows++
		}
		if _, err := tx.Get(r.key(7)); rows != 4 || !errors.Is(err, client.ErrNotFound) {
			t.Errorf("%d rows are left, and a cleared key has %v", rows, err)
		}
		must(r.Put(ctx, r.key(30), nil))
		return nil
	})), 11, 4)

	attempts := 0
	must(r.Transact(ctx, func(tx *client.Tx) error {
		for range tx.Scan(client.ScanOptions{}) {
		}
		if attempts++; attempts == 1 {
			must(r.Put(ctx, r.key(30), nil))
		}
		return tx.ClearRange(nil, nil)
	}))
	if attempts != 2 {
		t.Errorf("%d attempts after a write to a range that was scanned before it was cleared", attempts)
	}

	revision := must(r.Transact(ctx, func(tx *client.Tx) error { return tx.ClearRange(r.key(1), r.key(1)) }))
	if revision != 0 {
		t.Errorf("an empty range is cleared at revision %d", revision)
	}
	for name, f := range map[string]func(*client.Tx) error{
		"inverted":  func(tx *client.Tx) error { return tx.ClearRange(r.key(2), r.key(1)) },
		"read-only": func(tx *client.Tx) error { tx.ReadOnly(); return tx.ClearRange(nil, nil) },
	} {
		if _, err := r.Transact(ctx, f); !errors.As(err, new(*client.InvalidError)) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func largeLease(t *testing.T, r largeRange) {
	id := must(r.Grant(t.Context(), time.Hour)).ID
	r.fill(2500, client.WithLease(id))
	must(r.Put(t.Context(), r.key(1000), nil))
	revision := must(r.RevokeWithRevision(t.Context(), id))
	must(r.Grant(t.Context(), time.Hour, client.WithLease(id)))
	for key, err := range r.LeaseKeys(t.Context(), id) {
		t.Fatalf("a new lease with the same ID has the key %q: %v", key, err)
	}
	r.expect(revision, 2500, 1)
}

// There are more shards than prepares in flight.
func TestDeleteOverManyShards(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	const shards = 260
	r := allKeys(t, shards)
	id := must(r.Grant(t.Context(), time.Hour)).ID
	var pairs []client.KeyValue
	for i := range 256 {
		pairs = append(pairs, client.KeyValue{Key: []byte{byte(i), 0x80}})
	}
	if _, errs := r.MultiPut(t.Context(), pairs, client.WithLease(id)); errs != nil {
		t.Fatal(errs)
	}
	must(r.Put(t.Context(), []byte("unleased"), nil))
	r.expect(must(r.Transact(t.Context(), func(tx *client.Tx) error {
		must(tx.DeleteRange([]byte{0x80}, nil))
		return nil
	})), 257, 129)
	r.expect(must(r.RevokeWithRevision(t.Context(), id)), 129, 1)
	res := must(r.etcd.DeleteRange(t.Context(), &etcdpb.DeleteRangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}))
	if r.expect(client.Revision(res.Header.Revision), 1, 0); res.Deleted != 1 {
		t.Errorf("%v", res)
	}
}
