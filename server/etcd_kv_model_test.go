package server

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// kvState is the content of a store.
type kvState map[string]*mvccpb.KeyValue

func inEtcdRange(key string, start, end []byte) bool {
	if len(end) == 0 {
		return key == string(start)
	}
	return key >= string(start) && (string(end) == "\x00" || key < string(end))
}

func (s kvState) rows(start, end []byte) (rows []*mvccpb.KeyValue) {
	for _, key := range slices.Sorted(maps.Keys(s)) {
		if inEtcdRange(key, start, end) {
			rows = append(rows, proto.CloneOf(s[key]))
		}
	}
	return rows
}

func (s kvState) holds(c *etcdpb.Compare) bool {
	rows := s.rows(c.Key, c.RangeEnd)
	if len(rows) == 0 && c.Target != etcdpb.Compare_VALUE {
		rows = append(rows, &mvccpb.KeyValue{})
	}
	return len(rows) > 0 && !slices.ContainsFunc(rows, func(kv *mvccpb.KeyValue) bool {
		order := []int{cmp.Compare(kv.Version, c.GetVersion()), cmp.Compare(kv.CreateRevision, c.GetCreateRevision()),
			cmp.Compare(kv.ModRevision, c.GetModRevision()), bytes.Compare(kv.Value, c.GetValue()), cmp.Compare(kv.Lease, c.GetLease())}[c.Target]
		return ![]bool{order == 0, order > 0, order < 0, order != 0}[c.Result]
	})
}

func (s kvState) read(r *etcdpb.RangeRequest, header *etcdpb.ResponseHeader) *etcdpb.RangeResponse {
	rows := s.rows(r.Key, r.RangeEnd)
	out := &etcdpb.RangeResponse{Header: header, Count: int64(len(rows))}
	out.Kvs = slices.DeleteFunc(rows, func(kv *mvccpb.KeyValue) bool {
		return r.CountOnly || kv.ModRevision < r.MinModRevision || kv.CreateRevision < r.MinCreateRevision ||
			r.MaxModRevision != 0 && kv.ModRevision > r.MaxModRevision || r.MaxCreateRevision != 0 && kv.CreateRevision > r.MaxCreateRevision
	})
	slices.SortStableFunc(out.Kvs, func(a, b *mvccpb.KeyValue) int {
		if r.SortOrder == etcdpb.RangeRequest_DESCEND {
			a, b = b, a
		}
		return []int{bytes.Compare(a.Key, b.Key), int(a.Version - b.Version), int(a.CreateRevision - b.CreateRevision),
			int(a.ModRevision - b.ModRevision), bytes.Compare(a.Value, b.Value)}[r.SortTarget]
	})
	if out.More = r.Limit > 0 && len(out.Kvs) > int(r.Limit); out.More {
		out.Kvs = out.Kvs[:r.Limit]
	}
	for _, kv := range out.Kvs {
		if r.KeysOnly {
			kv.Value = nil
		}
	}
	return out
}

// kvModel is etcd's KV service on one map for each revision.
type kvModel struct {
	states         map[int64]kvState
	oldest, newest int64
	stalled        bool // see allowGapAfterStall
}

// apply returns the response to r. It takes all of the header but the revision from template.
func (m *kvModel) apply(r *etcdpb.TxnRequest, template *etcdpb.ResponseHeader) (*etcdpb.TxnResponse, error) {
	state, header := maps.Clone(m.states[m.newest]), proto.CloneOf(template)
	response, err := m.run(r, state, header)
	if err == nil && !maps.Equal(state, m.states[m.newest]) {
		m.newest++
		m.states[m.newest] = state
	}
	header.Revision = m.newest
	return response, err
}

func (m *kvModel) run(r *etcdpb.TxnRequest, state kvState, header *etcdpb.ResponseHeader) (*etcdpb.TxnResponse, error) {
	out, list := &etcdpb.TxnResponse{Header: header, Succeeded: true}, r.Success
	for _, c := range r.Compare {
		if !m.states[m.newest].holds(c) {
			out.Succeeded, list = false, r.Failure
		}
	}
	for _, op := range list {
		response := &etcdpb.ResponseOp{}
		out.Responses = append(out.Responses, response)
		own := proto.CloneOf(header)
		switch get, put, del := op.GetRequestRange(), op.GetRequestPut(), op.GetRequestDeleteRange(); {
		case get.GetRevision() > m.newest:
			return nil, rpctypes.ErrGRPCFutureRev
		case get.GetRevision() > 0:
			response.Response = &etcdpb.ResponseOp_ResponseRange{ResponseRange: m.states[get.Revision].read(get, own)}
		case get != nil:
			response.Response = &etcdpb.ResponseOp_ResponseRange{ResponseRange: state.read(get, own)}
		case put != nil:
			old := state[string(put.Key)]
			if old == nil && (put.IgnoreValue || put.IgnoreLease) {
				return nil, rpctypes.ErrGRPCKeyNotFound
			}
			kv := &mvccpb.KeyValue{Key: put.Key, Value: put.Value, Lease: put.Lease, ModRevision: m.newest + 1,
				CreateRevision: cmp.Or(old.GetCreateRevision(), m.newest+1), Version: old.GetVersion() + 1}
			if put.IgnoreValue {
				kv.Value = old.Value
			}
			if put.IgnoreLease {
				kv.Lease = old.Lease
			}
			if state[string(put.Key)] = kv; !put.PrevKv {
				old = nil
			}
			response.Response = &etcdpb.ResponseOp_ResponsePut{ResponsePut: &etcdpb.PutResponse{Header: own, PrevKv: old}}
		case del != nil:
			deleted := &etcdpb.DeleteRangeResponse{Header: own}
			for _, kv := range state.rows(del.Key, del.RangeEnd) {
				delete(state, string(kv.Key))
				if deleted.Deleted++; del.PrevKv {
					deleted.PrevKvs = append(deleted.PrevKvs, kv)
				}
			}
			response.Response = &etcdpb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: deleted}
		default:
			nested, err := m.run(op.GetRequestTxn(), state, header)
			if err != nil {
				return nil, err
			}
			response.Response = &etcdpb.ResponseOp_ResponseTxn{ResponseTxn: nested}
		}
		if own.Revision = m.newest; !maps.Equal(state, m.states[m.newest]) {
			own.Revision++
		}
	}
	return out, nil
}

// writesTwice reports whether some choice of branches puts a key and writes it again. flat is what precedes list.
func writesTwice(flat, list []*etcdpb.RequestOp) bool {
	if len(list) == 0 {
		return false
	}
	op, rest := list[0], list[1:]
	if r := op.GetRequestTxn(); r != nil {
		return writesTwice(flat, slices.Concat(r.Success, rest)) || writesTwice(flat, slices.Concat(r.Failure, rest))
	}
	hits := func(a, b *etcdpb.RequestOp) bool {
		key, del := string(a.GetRequestPut().GetKey()), b.GetRequestDeleteRange()
		return key != "" && (key == string(b.GetRequestPut().GetKey()) || inEtcdRange(key, del.GetKey(), del.GetRangeEnd()))
	}
	return slices.ContainsFunc(flat, func(other *etcdpb.RequestOp) bool { return hits(op, other) || hits(other, op) }) ||
		writesTwice(append(slices.Clip(flat), op), rest)
}

var (
	longestKey = strings.Repeat("b", client.KeyBytesMax)
	// modelKeys lie in three of four shards.
	modelKeys   = []string{"a", "\x00", "\xff", "a\x00", "c", "0", longestKey}
	modelBounds = append(slices.Clip(modelKeys), "\x90", longestKey+"bb", longestKey+"\x00\x00")
)

// kvRequests draws requests that name revisions from oldest to newest+1.
type kvRequests struct {
	t                     *rapid.T
	oldest, newest, lease int64
}

func (g kvRequests) number(n int) int           { return rapid.IntRange(0, n-1).Draw(g.t, "") }
func (g kvRequests) oneIn(n int) bool           { return g.number(n) == n-1 }
func (g kvRequests) oneOf(all ...string) []byte { return []byte(all[g.number(len(all))]) }

func (g kvRequests) revision(oneIn int) int64 {
	if !g.oneIn(oneIn) {
		return 0
	}
	return rapid.Int64Range(g.oldest, g.newest+1).Draw(g.t, "revision")
}

func (g kvRequests) span() (key, end []byte) {
	return g.oneOf(modelBounds...), g.oneOf("", "\x00", string(g.oneOf(modelBounds...)))
}

func (g kvRequests) compare() *etcdpb.Compare {
	c := []*etcdpb.Compare{
		{Target: etcdpb.Compare_VALUE, TargetUnion: &etcdpb.Compare_Value{Value: g.oneOf("", "v", "w")}},
		{Target: etcdpb.Compare_VERSION, TargetUnion: &etcdpb.Compare_Version{Version: int64(g.number(4) - 1)}},
		{Target: etcdpb.Compare_CREATE, TargetUnion: &etcdpb.Compare_CreateRevision{CreateRevision: g.revision(2)}},
		{Target: etcdpb.Compare_MOD, TargetUnion: &etcdpb.Compare_ModRevision{ModRevision: g.revision(2)}},
		{Target: etcdpb.Compare_LEASE, TargetUnion: &etcdpb.Compare_Lease{Lease: g.lease * int64(g.number(2))}},
	}[g.number(5)]
	c.Key, c.RangeEnd = g.span()
	c.Result = etcdpb.Compare_CompareResult(g.number(4))
	return c
}

func (g kvRequests) op(depth int) *etcdpb.RequestOp {
	switch kind := g.number(5); {
	case kind == 0 || kind == 3:
		r := &etcdpb.PutRequest{Key: g.oneOf(modelKeys...), PrevKv: g.oneIn(2), IgnoreValue: g.oneIn(8), IgnoreLease: g.oneIn(8)}
		if !r.IgnoreValue {
			r.Value = g.oneOf("", "v", "w")
		}
		if !r.IgnoreLease && g.oneIn(2) {
			r.Lease = g.lease
		}
		return &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestPut{RequestPut: r}}
	case kind == 2:
		r := &etcdpb.DeleteRangeRequest{PrevKv: g.oneIn(2)}
		r.Key, r.RangeEnd = g.span()
		return &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestDeleteRange{RequestDeleteRange: r}}
	case kind == 4 && depth > 0:
		return &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestTxn{RequestTxn: g.txn(depth - 1)}}
	}
	r := &etcdpb.RangeRequest{Limit: int64(g.number(4) - 1), Revision: g.revision(6), SortOrder: etcdpb.RangeRequest_SortOrder(g.number(3)), KeysOnly: g.oneIn(4), CountOnly: g.oneIn(8)}
	if r.Key, r.RangeEnd = g.span(); g.oneIn(2) {
		r.SortTarget = etcdpb.RangeRequest_SortTarget(g.number(5))
		r.MinModRevision, r.MaxModRevision, r.MinCreateRevision, r.MaxCreateRevision = g.revision(6), g.revision(6), g.revision(6), g.revision(6)
	}
	return &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestRange{RequestRange: r}}
}

// guarded returns a transaction about one key, like those of Kubernetes.
func (g kvRequests) guarded() *etcdpb.TxnRequest {
	r, key := &etcdpb.TxnRequest{}, g.oneOf(modelKeys...)
	for range 1 + g.number(2) {
		c := g.compare()
		c.Key, c.RangeEnd = key, nil
		r.Compare = append(r.Compare, c)
	}
	put := &etcdpb.PutRequest{Key: key, Value: g.oneOf("", "v", "w"), Lease: g.lease * int64(g.number(2))}
	r.Success = []*etcdpb.RequestOp{{Request: &etcdpb.RequestOp_RequestPut{RequestPut: put}}}
	if g.oneIn(3) {
		r.Success[0].Request = &etcdpb.RequestOp_RequestDeleteRange{RequestDeleteRange: &etcdpb.DeleteRangeRequest{Key: key}}
	}
	for range g.number(3) {
		get := &etcdpb.RangeRequest{Key: key, KeysOnly: g.oneIn(4), CountOnly: g.oneIn(4), MinModRevision: g.revision(6)}
		r.Failure = append(r.Failure, &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestRange{RequestRange: get}})
	}
	return r
}

// optimistic returns a transaction about several single keys whose failure branch only reads, like the commit of an STM.
func (g kvRequests) optimistic() *etcdpb.TxnRequest {
	r := &etcdpb.TxnRequest{}
	for range g.number(3) {
		c := g.compare()
		c.Key, c.RangeEnd = g.oneOf(modelKeys...), nil
		r.Compare = append(r.Compare, c)
		get := &etcdpb.RangeRequest{Key: c.Key, RangeEnd: g.oneOf("", "", "\x00"), KeysOnly: g.oneIn(4), CountOnly: g.oneIn(4)}
		r.Failure = append(r.Failure, &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestRange{RequestRange: get}})
	}
	r.Failure = r.Failure[:g.number(len(r.Failure)+1)]
	for range 1 + g.number(3) {
		op := g.op(0)
		if get := op.GetRequestRange(); get != nil {
			get.Revision = 0
		}
		if del := op.GetRequestDeleteRange(); del != nil {
			del.RangeEnd = nil
		}
		r.Success = append(r.Success, op)
	}
	return r
}

func (g kvRequests) txn(depth int) *etcdpb.TxnRequest {
	switch g.number(4) {
	case 2:
		return g.optimistic()
	case 3:
		return g.guarded()
	}
	r := &etcdpb.TxnRequest{}
	for range g.number(3) {
		r.Compare = append(r.Compare, g.compare())
	}
	for range g.number(5) {
		r.Success = append(r.Success, g.op(depth))
	}
	for range g.number(3) {
		r.Failure = append(r.Failure, g.op(depth))
	}
	return r
}

// kvModelCluster is a cluster of four shards with one lease.
type kvModelCluster struct {
	etcdpb.KVClient
	lease int64
}

func startKVModelCluster(t *testing.T) kvModelCluster {
	h := openWithShards(t, 4)
	return kvModelCluster{etcdpb.NewKVClient(h.conn), int64(succeed(h.Grant(t.Context(), time.Hour)).ID)}
}

// reset leaves a few keys in the cluster. It returns their model, and a header.
func (c kvModelCluster) reset(t *rapid.T) (*kvModel, *etcdpb.ResponseHeader) {
	deleted, err := c.DeleteRange(t.Context(), &etcdpb.DeleteRangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	if err != nil {
		t.Fatal(err)
	}
	at := deleted.Header.Revision
	m, fill := &kvModel{states: map[int64]kvState{at: {}}, oldest: at, newest: at}, &etcdpb.TxnRequest{}
	for _, key := range modelKeys[:5] {
		fill.Success = append(fill.Success, &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestPut{RequestPut: &etcdpb.PutRequest{Key: []byte(key)}}})
	}
	began := time.Now()
	filled, err := c.Txn(t.Context(), fill)
	if err != nil {
		t.Fatal(err)
	}
	m.allowGapAfterStall(began, filled)
	_, _ = m.apply(fill, deleted.Header)
	return m, deleted.Header
}

// allowGapAfterStall skips the unused revisions before a response, but only once a request has stalled. A shard repeats
// its request to the oracle after 250 ms, and uses one of the answers.
func (m *kvModel) allowGapAfterStall(began time.Time, r *etcdpb.TxnResponse) {
	m.stalled = m.stalled || time.Since(began) >= 250*time.Millisecond
	before := r.GetHeader().GetRevision()
	if wrote(r) {
		before--
	}
	for ; m.stalled && m.newest < before; m.newest++ {
		m.states[m.newest+1] = m.states[m.newest]
	}
}

// send calls the method of an operation. It returns the response as that of a transaction with this operation alone.
func (c kvModelCluster) send(t *rapid.T, op *etcdpb.RequestOp) (*etcdpb.TxnResponse, error) {
	one := &etcdpb.ResponseOp{}
	all := &etcdpb.TxnResponse{Responses: []*etcdpb.ResponseOp{one}}
	switch request := op.Request.(type) {
	case *etcdpb.RequestOp_RequestRange:
		r, err := c.Range(t.Context(), request.RequestRange)
		all.Header, one.Response = r.GetHeader(), &etcdpb.ResponseOp_ResponseRange{ResponseRange: r}
		return all, err
	case *etcdpb.RequestOp_RequestPut:
		r, err := c.Put(t.Context(), request.RequestPut)
		all.Header, one.Response = r.GetHeader(), &etcdpb.ResponseOp_ResponsePut{ResponsePut: r}
		return all, err
	case *etcdpb.RequestOp_RequestDeleteRange:
		r, err := c.DeleteRange(t.Context(), request.RequestDeleteRange)
		all.Header, one.Response = r.GetHeader(), &etcdpb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: r}
		return all, err
	default:
		r, err := c.Txn(t.Context(), op.GetRequestTxn())
		all.Header, one.Response = r.GetHeader(), &etcdpb.ResponseOp_ResponseTxn{ResponseTxn: r}
		return all, err
	}
}

// One request at a time gets the model's response, with the same revisions.
func TestEtcdKVAgainstAModel(t *testing.T) {
	c := startKVModelCluster(t)
	rapid.Check(t, func(t *rapid.T) {
		m, header := c.reset(t)
		for range 12 {
			g := kvRequests{t: t, oldest: m.oldest, newest: m.newest, lease: c.lease}
			op := &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestTxn{RequestTxn: g.txn(2)}}
			if g.oneIn(2) {
				op = g.op(0)
			}
			began := time.Now()
			response, err := c.send(t, op)
			m.allowGapAfterStall(began, response)
			var want *etcdpb.ResponseOp
			wantErr := rpctypes.ErrGRPCDuplicateKey
			if list := []*etcdpb.RequestOp{op}; !writesTwice(nil, list) {
				var all *etcdpb.TxnResponse
				if all, wantErr = m.apply(&etcdpb.TxnRequest{Success: list}, header); wantErr == nil {
					want = all.Responses[0]
				}
			}
			got := response.Responses[0]
			if !errors.Is(err, wantErr) || (err == nil && !proto.Equal(got, want)) {
				t.Fatal(strings.ReplaceAll(fmt.Sprintf("%v\n got %v, %v\nwant %v, %v", op, got, err, want, wantErr), longestKey, "b…"))
			}
		}
	})
}

// wrote reports whether a transaction has changed a key.
func wrote(r *etcdpb.TxnResponse) bool {
	return slices.ContainsFunc(r.GetResponses(), func(op *etcdpb.ResponseOp) bool {
		return op.GetResponsePut() != nil || op.GetResponseDeleteRange().GetDeleted() > 0 || wrote(op.GetResponseTxn())
	})
}

// Concurrent transactions get the responses that the model gives when it runs them in order of revision.
func TestConcurrentEtcdTxnsAgainstAModel(t *testing.T) {
	cputest.Long(t)
	c := startKVModelCluster(t)
	rapid.Check(t, func(t *rapid.T) {
		m, header := c.reset(t)
		type call struct {
			request  *etcdpb.TxnRequest
			response *etcdpb.TxnResponse
			err      error
		}
		calls := make([]call, 12)
		for i := range calls {
			calls[i].request = kvRequests{t: t, oldest: m.oldest, newest: m.newest, lease: c.lease}.txn(1)
		}
		var wg sync.WaitGroup
		for i := range calls {
			wg.Go(func() { calls[i].response, calls[i].err = c.Txn(t.Context(), calls[i].request) })
		}
		wg.Wait()
		position := func(x call) int64 { // a read follows the write of its revision
			if wrote(x.response) {
				return 2*x.response.Header.Revision - 1
			}
			return 2 * x.response.GetHeader().GetRevision()
		}
		slices.SortFunc(calls, func(a, b call) int { return cmp.Compare(position(a), position(b)) })
		for _, x := range calls {
			if errors.Is(x.err, rpctypes.ErrGRPCDuplicateKey) || errors.Is(x.err, rpctypes.ErrGRPCKeyNotFound) || errors.Is(x.err, rpctypes.ErrGRPCFutureRev) {
				continue
			}
			for ; m.newest < position(x)/2; m.newest++ { // revisions of attempts that wrote nothing
				m.states[m.newest+1] = m.states[m.newest]
			}
			if want, err := m.apply(x.request, header); x.err != nil || !proto.Equal(x.response, want) {
				t.Fatal(strings.ReplaceAll(fmt.Sprintf("%v\n got %v, %v\nwant %v, %v", x.request, x.response, x.err, want, err), longestKey, "b…"))
			}
		}
		everything := &etcdpb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}
		got, err := c.Range(t.Context(), everything)
		if want := m.states[m.newest].read(everything, got.GetHeader()); !proto.Equal(got, want) {
			t.Fatalf("the store has %v, %v, want %v", got, err, want)
		}
	})
}
