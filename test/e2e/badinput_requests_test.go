package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

// txnOperationsMax is the limit of a list of operations.
const txnOperationsMax = 10_000

func putOperation(key, value []byte) *etcdpb.RequestOp {
	return &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestPut{RequestPut: &etcdpb.PutRequest{Key: key, Value: value}}}
}

func putOperations(count int, value []byte) (operations []*etcdpb.RequestOp) {
	for i := range count {
		operations = append(operations, putOperation(fmt.Appendf(nil, "x%d", i), value))
	}
	return operations
}

// send calls the method of etcd's KV service that takes the request.
func (s *server) send(request any) error {
	switch q := request.(type) {
	case *etcdpb.RangeRequest:
		return errorOf(s.kv.Range(s.ctx, q))
	case *etcdpb.PutRequest:
		return errorOf(s.kv.Put(s.ctx, q))
	case *etcdpb.DeleteRangeRequest:
		return errorOf(s.kv.DeleteRange(s.ctx, q))
	case *etcdpb.CompactionRequest:
		return errorOf(s.kv.Compact(s.ctx, q))
	}
	return errorOf(s.kv.Txn(s.ctx, request.(*etcdpb.TxnRequest)))
}

// answeredWith returns a check that a request gets one of etcd's errors, or none.
func answeredWith(want error, request any) func(*server) error {
	return func(s *server) error { return wantEtcdError(s.send(request), want) }
}

func txnOf(operations ...*etcdpb.RequestOp) *etcdpb.TxnRequest {
	return &etcdpb.TxnRequest{Success: operations}
}

// badKeysAndValues returns every operation with keys and values outside the limits. It also has
// valid ones at the limits, which the node must accept.
func badKeysAndValues() (cases []badInput) {
	long, huge := bytes.Repeat([]byte("k"), shard.KeyBytesMax+1), make([]byte, shard.ValueBytesMax+1)
	x := []byte("x")
	for name, request := range map[string]func(key []byte) any{
		"get":     func(k []byte) any { return &etcdpb.RangeRequest{Key: k} },
		"put":     func(k []byte) any { return &etcdpb.PutRequest{Key: k} },
		"delete":  func(k []byte) any { return &etcdpb.DeleteRangeRequest{Key: k} },
		"txn put": func(k []byte) any { return txnOf(putOperation(x, nil), putOperation(k, nil)) },
		"txn get": func(k []byte) any {
			return txnOf(&etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestRange{RequestRange: &etcdpb.RangeRequest{Key: k}}})
		},
		"txn compare": func(k []byte) any {
			return &etcdpb.TxnRequest{Compare: []*etcdpb.Compare{{Key: k}}, Failure: putOperations(1, nil)}
		},
	} {
		cases = append(cases,
			badInput{name + " of an empty key", answeredWith(rpctypes.ErrGRPCEmptyKey, request(nil))},
			badInput{name + " of a key that is a byte too long", func(s *server) error {
				if !strings.HasSuffix(name, "put") {
					return s.send(request(long)) // such a key has no value
				}
				return wantInvalid(s.send(request(long)), "key", "8,193", "8,192")
			}})
	}
	inspect := func(key []byte, words ...string) func(*server) error {
		return func(s *server) error {
			return wantInvalid(errorOf(s.clusterClient.InspectKey(s.ctx, &pb.InspectKeyRequest{Key: key})), words...)
		}
	}
	longer := bytes.Repeat([]byte("k"), shard.KeyBytesMax+2)
	return append(cases, []badInput{
		{"inspect of an empty key", inspect(nil, "key", "empty")},
		{"inspect of a key that is a byte too long", inspect(long, "key", "8,193", "8,192")},
		{"range from a key that is too long (valid)", answeredWith(nil, &etcdpb.RangeRequest{Key: longer, RangeEnd: x})},
		{"range to a key that is too long (valid)", answeredWith(nil, &etcdpb.RangeRequest{Key: []byte("k"), RangeEnd: longer})},
		{"delete-range to a key that is too long (valid)", answeredWith(nil, &etcdpb.DeleteRangeRequest{Key: []byte("kk"), RangeEnd: longer})},
		{"inverted range (valid)", answeredWith(nil, &etcdpb.RangeRequest{Key: x, RangeEnd: []byte("a")})},
		{"inverted delete-range (valid)", answeredWith(nil, &etcdpb.DeleteRangeRequest{Key: x, RangeEnd: []byte("a")})},
		{"delete-range of an empty range (valid)", answeredWith(nil, &etcdpb.DeleteRangeRequest{Key: []byte("kept"), RangeEnd: []byte("kept")})},
		{"put of a value that is a byte too long", answeredWith(rpctypes.ErrGRPCRequestTooLarge, &etcdpb.PutRequest{Key: x, Value: huge})},
		{"txn with a value that is too long", answeredWith(rpctypes.ErrGRPCRequestTooLarge, txnOf(putOperation(x, huge)))},
		{"txn of 9 MiB", answeredWith(rpctypes.ErrGRPCRequestTooLarge, txnOf(putOperations(3, huge[:3<<20])...))},
		{"the longest key and the longest value (valid)", func(s *server) error { return s.roundTrip(long[1:], huge[1:]) }},
		{"a key with every byte (valid)", func(s *server) error {
			key := make([]byte, 256)
			for i := range key {
				key[i] = byte(i)
			}
			return s.roundTrip(key, key)
		}},
		{"every key of one byte (valid)", func(s *server) error {
			for b := range 256 {
				if key := []byte{byte(b)}; b != 'a' && b != 0x90 {
					if err := s.roundTrip(key, []byte{0, byte(b)}); err != nil {
						return fmt.Errorf("%#x: %w", b, err)
					}
				}
			}
			return nil
		}},
		{"the longest txn (valid)", func(s *server) error {
			return errors.Join(s.send(txnOf(putOperations(txnOperationsMax, x)...)), s.send(&etcdpb.DeleteRangeRequest{Key: x, RangeEnd: []byte("y")}))
		}},
	}...)
}

// roundTrip writes a key, reads it alone and as the first of a range, and deletes it.
func (s *server) roundTrip(key, value []byte) error {
	if err := s.send(&etcdpb.PutRequest{Key: key, Value: value}); err != nil {
		return err
	}
	for _, end := range [][]byte{nil, {0}} {
		r, err := s.kv.Range(s.ctx, &etcdpb.RangeRequest{Key: key, RangeEnd: end, Limit: 1})
		if err != nil {
			return err
		}
		if len(r.Kvs) != 1 || !bytes.Equal(r.Kvs[0].Key, key) || !bytes.Equal(r.Kvs[0].Value, value) {
			return fmt.Errorf("a range from the key to %q does not return it with its value", end)
		}
	}
	return s.send(&etcdpb.DeleteRangeRequest{Key: key})
}

// badRequests returns calls with invalid arguments, and calls for shards, nodes and operations
// that do not exist.
func badRequests() []badInput {
	kept, many := []byte("kept"), putOperations(txnOperationsMax+1, nil)
	setting := func(name, value string, words ...string) func(s *server) error {
		return func(s *server) error {
			return wantInvalid(errorOf(s.admin.SetSetting(s.ctx, &pb.SetSettingRequest{Name: name, Value: value})), words...)
		}
	}
	move := func(id, source, target uint64, words ...string) func(s *server) error {
		return func(s *server) error {
			return wantInvalid(errorOf(s.admin.ChangeReplicas(s.ctx, &pb.ChangeReplicasRequest{Shard: id, SourceNode: source, TargetNode: target})), words...)
		}
	}
	change := func(epoch shard.Epoch, changes ...shard.Change) func(s *server) error {
		return func(s *server) error {
			m := shard.MembershipChange{Shard: 2, Epoch: epoch, Changes: changes}
			return wantStatusError(errorOf(s.peer.ChangeMembership(s.ctx, &pb.ChangeMembershipRequest{Shard: 2, Change: shard.AppendMembershipChange(nil, &m)})))
		}
	}
	return []badInput{
		{"get at revision 2^63-1", answeredWith(rpctypes.ErrGRPCFutureRev, &etcdpb.RangeRequest{Key: kept, Revision: 1<<63 - 1})},
		{"get at a future revision", answeredWith(rpctypes.ErrGRPCFutureRev, &etcdpb.RangeRequest{Key: kept, Revision: 1 << 40})},
		{"range at a future revision", answeredWith(rpctypes.ErrGRPCFutureRev, &etcdpb.RangeRequest{Key: kept, RangeEnd: []byte{0}, Revision: 1 << 40})},
		{"compaction at a future revision", answeredWith(rpctypes.ErrGRPCFutureRev, &etcdpb.CompactionRequest{Revision: 1 << 40})},
		{"unknown sort order", answeredWith(rpctypes.ErrGRPCInvalidSortOption, &etcdpb.RangeRequest{Key: kept, SortOrder: 9})},
		{"put with an unknown lease", answeredWith(rpctypes.ErrGRPCLeaseNotFound, &etcdpb.PutRequest{Key: kept, Lease: 77})},
		{"put with a value that it ignores", answeredWith(rpctypes.ErrGRPCValueProvided, &etcdpb.PutRequest{Key: kept, Value: kept, IgnoreValue: true})},
		{"put with a lease that it ignores", answeredWith(rpctypes.ErrGRPCLeaseProvided, &etcdpb.PutRequest{Key: kept, Lease: 77, IgnoreLease: true})},
		{"put that keeps the value of no key", answeredWith(rpctypes.ErrGRPCKeyNotFound, &etcdpb.PutRequest{Key: []byte("x"), IgnoreValue: true})},
		{"txn with an empty operation", answeredWith(rpctypes.ErrGRPCKeyNotFound, txnOf(&etcdpb.RequestOp{}))},
		{"txn with a key twice", answeredWith(rpctypes.ErrGRPCDuplicateKey, txnOf(many[0], many[0]))},
		{"txn with one operation too many", answeredWith(rpctypes.ErrGRPCTooManyOps, txnOf(many...))},
		{"unknown setting", setting("kv.retentoin", "1m", "kv.retentoin")},
		{"setting without a name", setting("", "1m")},
		{"setting with a value of another type", setting("kv.retention", "often", "kv.retention", "duration")},
		{"setting below its minimum", setting("kv.retention", "0s", "kv.retention")},
		{"setting above its maximum", setting("kv.retention", "9999999h", "kv.retention")},
		{"setting with a value of 1 MiB", setting("kv.retention", strings.Repeat("1", 1<<20), "kv.retention")},
		{"setting without a value", setting("kv.retention", "", "kv.retention")},
		{"transfer of an unknown shard", func(s *server) error {
			return wantInvalid(errorOf(s.admin.TransferLeader(s.ctx, &pb.TransferLeaderRequest{Shard: 999, TargetNode: 1})), "999")
		}},
		{"transfer to an unknown node", func(s *server) error {
			return wantInvalid(errorOf(s.admin.TransferLeader(s.ctx, &pb.TransferLeaderRequest{Shard: 2, TargetNode: 77})), "77")
		}},
		{"move of an unknown shard", move(999, 1, 2, "999")},
		{"move without nodes", move(2, 0, 0)},
		{"move to the same node", move(2, 1, 1, "1")},
		{"move to an unknown node", move(2, 1, 77, "77")},
		{"added replica on an unknown node", move(2, 0, 77, "77")},
		{"second replica on a node", move(2, 0, 1, "1")},
		{"removal from a node without a replica", move(2, 77, 0, "77")},
		{"drain of node 0", func(s *server) error { return wantInvalid(errorOf(s.admin.DrainNode(s.ctx, &pb.DrainNodeRequest{}))) }},
		{"drain of an unknown node", func(s *server) error {
			return wantInvalid(errorOf(s.admin.DrainNode(s.ctx, &pb.DrainNodeRequest{Node: 77})), "77")
		}},
		{"decommissioning of an unknown node", func(s *server) error {
			return wantInvalid(errorOf(s.admin.DecommissionNode(s.ctx, &pb.DecommissionNodeRequest{Node: 77})), "77")
		}},
		{"cancellation of an unknown operation", func(s *server) error {
			return wantInvalid(errorOf(s.admin.CancelOperation(s.ctx, &pb.CancelOperationRequest{Id: 77})), "77")
		}},
		{"check of an unknown shard", func(s *server) error {
			return wantStatusError(errorOf(s.admin.CheckShard(s.ctx, &pb.CheckShardRequest{Shard: 999})))
		}},
		{"explanation of an unknown shard", func(s *server) error {
			return wantInvalid(errorOf(s.clusterClient.ExplainPlacement(s.ctx, &pb.ExplainPlacementRequest{Shard: 999})), "999")
		}},
		{"explanation of an unknown node", func(s *server) error {
			return wantInvalid(errorOf(s.clusterClient.ExplainPlacement(s.ctx, &pb.ExplainPlacementRequest{Node: 77})), "77")
		}},
		{"membership change for a stale epoch", change(shard.Epoch{}, shard.Change{Kind: shard.AddLearner, Replica: 2, Node: 2})},
		{"membership change for a future epoch", change(shard.Epoch{Version: 9, ConfVersion: 9}, shard.Change{Kind: shard.AddLearner, Replica: 2, Node: 2})},
		{"membership change with a replica ID that is in use", change(shard.Epoch{Version: 1, ConfVersion: 1}, shard.Change{Kind: shard.AddLearner, Replica: 1, Node: 2})},
		{"membership change that removes the last voter", change(shard.Epoch{Version: 1, ConfVersion: 1}, shard.Change{Kind: shard.Demote, Replica: 1})},
		{"membership change without changes", func(s *server) error {
			return wantStatusError(errorOf(s.peer.ChangeMembership(s.ctx, &pb.ChangeMembershipRequest{Shard: 2})))
		}},
		{"membership change that does not decode", func(s *server) error {
			return wantStatusError(errorOf(s.peer.ChangeMembership(s.ctx, &pb.ChangeMembershipRequest{Shard: 2, Change: []byte{1, 2, 3}})))
		}},
		{"transfer of a shard without a replica on the node", func(s *server) error {
			return wantStatusError(errorOf(s.peer.TransferShard(s.ctx, &pb.TransferShardRequest{Shard: 999, TargetReplica: 1})))
		}},
		{"read at a compacted revision", readCompactedRevision},
	}
}

// wantStatusError returns an error unless err is an expected one: neither nil nor an internal one.
func wantStatusError(err error) error {
	if err == nil || status.Code(err) == codes.Internal || status.Code(err) == codes.Unknown {
		return fmt.Errorf("the call returns %v", err)
	}
	return nil
}

// readCompactedRevision reads at one revision until that is older than the retention.
func readCompactedRevision(s *server) error {
	old, err := s.kv.Put(s.ctx, &etcdpb.PutRequest{Key: []byte("x")})
	if err == nil {
		err = errorOf(s.admin.SetSetting(s.ctx, &pb.SetSettingRequest{Name: "kv.retention", Value: "1s"}))
	}
	if err != nil {
		return err
	}
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if err := s.roundTrip([]byte("x"), nil); err != nil {
			return err
		}
		if err = s.send(&etcdpb.RangeRequest{Key: []byte("x"), Revision: old.Header.Revision}); err != nil {
			break
		}
	}
	return errors.Join(wantEtcdError(err, rpctypes.ErrGRPCCompacted), errorOf(s.admin.SetSetting(s.ctx, &pb.SetSettingRequest{Name: "kv.retention", Value: "10m"})))
}
