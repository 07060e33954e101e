package legacy

//lint:file-ignore SA1019 This file serves the deprecated service.

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/ratelimit"
	"github.com/kiloraft/kiloraft/server/etcdapi"
	"github.com/kiloraft/kiloraft/server/internal/authn"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	multiKeysMax     = 10_000   // of one MultiGet or MultiPut
	multiGetBytesMax = 32 << 20 // of the values in one response
	multiGetKeysMax  = 64       // that are read at a time
	scanRowsMax      = 1000     // in one response
	// unreservedBytes is about as much as a call reads before it counts against the budget.
	unreservedBytes = 128 << 10
)

// KV is the service kiloraft.v1.KV, with the answers and codes of release f564b88. It is an adapter on the node's own
// client, and a guest of etcd's API: see etcdapi.Server.Guests.
type KV struct {
	pb.UnimplementedKVServer
	client *client.Client
	host   *etcdapi.Server
	rates  *ratelimit.Limiter
	oldest func() shard.Revision
}

// NewKV returns the service. rates may be nil. oldest is replica.Store.OldestReadable, which does not bind a node's
// own client.
func NewKV(own *client.Client, host *etcdapi.Server, rates *ratelimit.Limiter, oldest func() shard.Revision) *KV {
	return &KV{client: own, host: host, rates: rates, oldest: oldest}
}

// isCompacted reports whether a client has compacted the revision of a request, which is 0 if there is none.
func (s *KV) isCompacted(revision uint64) bool {
	return revision != 0 && shard.Revision(revision) < s.oldest()
}

// Register adds the service to a gRPC server.
func (s *KV) Register(target grpc.ServiceRegistrar) { pb.RegisterKVServer(s.host.Guests(target), s) }

func (s *KV) Get(ctx context.Context, q *pb.GetRequest) (*pb.GetResponse, error) {
	paid, err := s.admit(ctx, q)
	if err != nil {
		return nil, err
	}
	if s.isCompacted(q.GetRevision()) {
		return nil, shard.ErrCompacted
	}
	var options []client.CallOption
	if q.Revision != nil {
		options = append(options, client.AtRevision(shard.Revision(*q.Revision)))
	}
	if q.AnyReplica {
		options = append(options, client.AnyReplica())
	}
	kv, err := s.client.Get(ctx, q.Key, options...)
	if err != nil && !errors.Is(err, client.ErrNotFound) {
		return nil, err
	}
	chargeRows(paid, kv)
	return toGetResponse(kv), s.host.Reserve(ctx, 0, kv)
}

// toGetResponse returns the answer for a key. A key without a revision has no value.
func toGetResponse(kv client.KeyValue) *pb.GetResponse {
	return &pb.GetResponse{Found: kv.Revision != 0, Value: kv.Value, Revision: uint64(kv.Revision)}
}

func (s *KV) Put(ctx context.Context, q *pb.PutRequest) (*pb.PutResponse, error) {
	if _, err := s.admit(ctx, q); err != nil {
		return nil, err
	}
	revision, err := s.client.Put(ctx, q.Key, q.Value)
	return &pb.PutResponse{Revision: uint64(revision)}, err
}

func (s *KV) Delete(ctx context.Context, q *pb.DeleteRequest) (*pb.DeleteResponse, error) {
	if _, err := s.admit(ctx, q); err != nil {
		return nil, err
	}
	revision, err := s.client.Delete(ctx, q.Key)
	return &pb.DeleteResponse{Revision: uint64(revision)}, err
}

func (s *KV) DeleteRange(ctx context.Context, q *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	if _, err := s.admit(ctx, q); err != nil {
		return nil, err
	}
	slotDone, err := s.host.ReserveScanSlot(ctx)
	if err != nil {
		return nil, err
	}
	defer slotDone()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer authn.FromContext(ctx).OnLoss(cancel)()
	done, err := s.client.DeleteRange(ctx, q.Start, q.End)
	if err != nil && context.Cause(ctx) == authn.ErrRightsChanged {
		err = fmt.Errorf("%w: the caller's rights have changed during the call", shard.ErrUndetermined)
	} else if err != nil && done.Deleted > 0 {
		err = fmt.Errorf("%w; %d keys are deleted, those from \"%s\" on are left; call again", err, done.Deleted, client.FormatKey(done.Next))
	}
	return &pb.DeleteRangeResponse{Deleted: done.Deleted, Revision: uint64(done.Revision)}, err
}

func (s *KV) Scan(ctx context.Context, q *pb.ScanRequest) (*pb.ScanResponse, error) {
	paid, err := s.admit(ctx, q)
	if err != nil {
		return nil, err
	}
	switch {
	case q.Revision != nil && *q.Revision == 0: // for the client that is the latest state
		return nil, &shard.InvalidError{Field: "revision", Reason: "is 0; revisions begin with 1, and without one the latest state is read"}
	case s.isCompacted(q.GetRevision()):
		return nil, shard.ErrCompacted
	case q.Revision == nil && q.AnyReplica:
		return nil, &shard.InvalidError{Field: "any_replica", Reason: "is for reads at a revision; name one"}
	}
	var at shard.Revision
	rows, resume, err := s.readPage(ctx, client.ScanOptions{
		Start: q.Start, End: q.End, Reverse: q.Reverse, KeysOnly: q.KeysOnly, Limit: int(min(cmp.Or(q.Limit, scanRowsMax), scanRowsMax)),
		Revision: shard.Revision(q.GetRevision()), AnyReplica: q.AnyReplica, At: &at,
	})
	if err != nil {
		return nil, err
	}
	chargeRows(paid, rows...)
	r := &pb.ScanResponse{More: resume != nil, Resume: resume, Revision: uint64(at)}
	for _, row := range rows {
		r.Rows = append(r.Rows, &pb.KeyValue{Key: row.Key, Value: row.Value, Revision: uint64(row.Revision)})
	}
	return r, nil
}

// readPage is Client.ScanPage within the budget. Most pages end within unreservedBytes. The rest of a larger one is reserved before
// it is read.
func (s *KV) readPage(ctx context.Context, o client.ScanOptions) (rows []client.KeyValue, resume []byte, err error) {
	done, err := s.host.ReserveScanSlot(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer done()
	o.PageBytes = unreservedBytes
	if rows, resume, err = s.client.ScanPage(ctx, o); err != nil {
		return nil, nil, err
	}
	o.Revision, o.Limit, o.PageBytes = *o.At, o.Limit-len(rows), shard.PageBytesMax-keyValueBytes(rows)
	if err := s.host.Reserve(ctx, 0, rows...); err != nil || resume == nil || o.Limit == 0 || o.PageBytes <= 0 {
		return rows, resume, err
	}
	if err := s.host.Reserve(ctx, o.PageBytes); err != nil {
		return nil, nil, err
	}
	for resume != nil && o.Limit > 0 && o.PageBytes > 0 { // ScanPage may end one row short of its bytes
		if o.Reverse {
			o.End = resume
		} else {
			o.Start = resume
		}
		var rest []client.KeyValue
		if rest, resume, err = s.client.ScanPage(ctx, o); err != nil {
			return nil, nil, err
		}
		rows, o.Limit, o.PageBytes = append(rows, rest...), o.Limit-len(rest), o.PageBytes-keyValueBytes(rest)
	}
	return rows, resume, s.host.Reserve(ctx, max(0, -o.PageBytes)) // the last row may overshoot
}

func keyValueBytes(rows []client.KeyValue) (bytes int) {
	for i := range rows {
		bytes += len(rows[i].Key) + len(rows[i].Value)
	}
	return bytes
}

func checkMulti(keys int) error {
	if keys == 0 || keys > multiKeysMax {
		return &shard.InvalidError{Field: "request", Reason: fmt.Sprintf("names %d keys, the limits are 1 and %d", keys, multiKeysMax)}
	}
	return nil
}

// MultiGet reads one key first. The larger the values have been, the fewer keys it reads at a time, because a value counts against
// the budget only when it has arrived.
func (s *KV) MultiGet(ctx context.Context, q *pb.MultiGetRequest) (*pb.MultiGetResponse, error) {
	paid, err := s.admit(ctx, q)
	if err != nil {
		return nil, err
	}
	if err := checkMulti(len(q.Keys)); err != nil {
		return nil, err
	}
	r := &pb.MultiGetResponse{}
	defer func() { chargeResults(paid, r.Results, func(i int) []byte { return q.Keys[i] }) }()
	bytes, largest := 0, 1
	for keys, count := q.Keys, 1; len(keys) > 0; count = min(1+unreservedBytes/largest, multiGetKeysMax, len(keys)) {
		found, err := s.client.MultiGet(ctx, keys[:count])
		if err != nil {
			return nil, err
		}
		keys = keys[count:]
		for _, kv := range found {
			r.Results = append(r.Results, toGetResponse(kv))
			bytes, largest = bytes+len(kv.Value), max(largest, len(kv.Value))
		}
		if bytes > multiGetBytesMax {
			return nil, &shard.InvalidError{Field: "request", Reason: fmt.Sprintf("asks for values of more than %d bytes together; name fewer keys", multiGetBytesMax)}
		}
		if err := s.host.Reserve(ctx, 0, found...); err != nil {
			return nil, err
		}
	}
	return r, nil
}

func (s *KV) MultiPut(ctx context.Context, q *pb.MultiPutRequest) (*pb.MultiPutResponse, error) {
	if _, err := s.admit(ctx, q); err != nil {
		return nil, err
	}
	if err := checkMulti(len(q.Pairs)); err != nil {
		return nil, err
	}
	pairs := make([]client.KeyValue, len(q.Pairs))
	for i, p := range q.Pairs {
		pairs[i] = client.KeyValue{Key: p.Key, Value: p.Value}
	}
	revisions, errs := s.client.MultiPut(ctx, pairs)
	r := &pb.MultiPutResponse{}
	for i := range pairs {
		outcome := &pb.PutOutcome{Revision: uint64(revisions[i])}
		if errs != nil && errs[i] != nil {
			outcome.Error, outcome.Undetermined = errs[i].Error(), errors.Is(errs[i], shard.ErrUndetermined)
		}
		r.Results = append(r.Results, outcome)
	}
	return r, nil
}
