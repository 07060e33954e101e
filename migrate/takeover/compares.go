package takeover

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

// keySource visits the keys of a database in order.
type keySource func(visit func(*mvccpb.KeyValue) error) error

// compares has etcd's compares by their encodings. It evaluates all in one pass: a database has no index of keys.
type compares map[string]*outcome

type outcome struct {
	*etcdpb.Compare
	hasKeys, failed bool
}

// absence returns a compare that holds if a range has no key.
func absence(key, end []byte) *etcdpb.Compare {
	return &etcdpb.Compare{Key: key, RangeEnd: end, Target: etcdpb.Compare_CREATE, Result: etcdpb.Compare_EQUAL}
}

func encodingOf(c *etcdpb.Compare) string {
	b, _ := proto.Marshal(c) // it has no strings
	return string(b)
}

func (all compares) add(c *etcdpb.Compare) { all[encodingOf(c)] = &outcome{Compare: c} }

// collect adds the compares on which the effect of an operation depends. That may be nil.
func (all compares) collect(op *etcdpb.RequestOp) {
	if put := op.GetRequestPut(); put.GetIgnoreValue() || put.GetIgnoreLease() {
		all.add(absence(put.Key, nil))
	}
	if del := op.GetRequestDeleteRange(); del != nil {
		all.add(absence(del.Key, del.RangeEnd))
	}
	txn := op.GetRequestTxn()
	for _, c := range txn.GetCompare() {
		all.add(c)
	}
	for _, inner := range slices.Concat(txn.GetSuccess(), txn.GetFailure()) {
		all.collect(inner)
	}
}

func (all compares) evaluate(keys keySource) error {
	if len(all) == 0 {
		return nil
	}
	later := slices.SortedFunc(maps.Values(all), func(a, b *outcome) int { return bytes.Compare(a.Key, b.Key) })
	var open []*outcome
	return keys(func(kv *mvccpb.KeyValue) error {
		for len(later) > 0 && bytes.Compare(later[0].Key, kv.Key) <= 0 {
			open, later = append(open, later[0]), later[1:]
		}
		open = slices.DeleteFunc(open, func(o *outcome) bool { return o.failed || !inRange(kv.Key, o.Key, o.RangeEnd) })
		for _, o := range open {
			o.hasKeys, o.failed = true, !holds(o.Compare, kv)
		}
		return nil
	})
}

// fails returns the outcome of a compare that was collected and evaluated.
func (all compares) fails(c *etcdpb.Compare) bool {
	if o := all[encodingOf(c)]; o.hasKeys {
		return o.failed
	}
	return c.Target == etcdpb.Compare_VALUE || !holds(c, &mvccpb.KeyValue{})
}

func inRange(key, start, end []byte) bool {
	if len(end) == 0 {
		return bytes.Equal(key, start)
	}
	return bytes.Compare(key, start) >= 0 && (string(end) == "\x00" || bytes.Compare(key, end) < 0)
}

func holds(c *etcdpb.Compare, kv *mvccpb.KeyValue) bool {
	var order int
	switch c.Target {
	case etcdpb.Compare_VERSION:
		order = cmp.Compare(kv.Version, c.GetVersion())
	case etcdpb.Compare_CREATE:
		order = cmp.Compare(kv.CreateRevision, c.GetCreateRevision())
	case etcdpb.Compare_MOD:
		order = cmp.Compare(kv.ModRevision, c.GetModRevision())
	case etcdpb.Compare_VALUE:
		order = bytes.Compare(kv.Value, c.GetValue())
	case etcdpb.Compare_LEASE:
		order = cmp.Compare(kv.Lease, c.GetLease())
	}
	switch c.Result {
	case etcdpb.Compare_EQUAL:
		return order == 0
	case etcdpb.Compare_NOT_EQUAL:
		return order != 0
	case etcdpb.Compare_GREATER:
		return order > 0
	case etcdpb.Compare_LESS:
		return order < 0
	}
	return true
}
