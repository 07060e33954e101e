package load

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// fixedStore answers every read with the same keys, and fails every compare.
type fixedStore struct {
	pb.KVClient
	kvs []*mvccpb.KeyValue
}

func (s fixedStore) Range(context.Context, *pb.RangeRequest, ...grpc.CallOption) (*pb.RangeResponse, error) {
	return &pb.RangeResponse{Kvs: s.kvs}, nil
}

func (s fixedStore) Txn(context.Context, *pb.TxnRequest, ...grpc.CallOption) (*pb.TxnResponse, error) {
	read := &pb.ResponseOp_ResponseRange{ResponseRange: &pb.RangeResponse{Kvs: s.kvs}}
	return &pb.TxnResponse{Responses: []*pb.ResponseOp{{Response: read}}}, nil
}

func clientsOf(kvs ...*mvccpb.KeyValue) []*shapeClient {
	return newShapeClients(1, []*clientv3.Client{{KV: clientv3.NewKVFromKVClient(fixedStore{kvs: kvs}, nil)}}, nil)
}

func expectWrong(t *testing.T, name string, err error, wrong bool) {
	t.Helper()
	if errors.Is(err, errWrongResult) != wrong || (!wrong && err != nil) {
		t.Errorf("%s: %v, want a wrong result: %v", name, err, wrong)
	}
}

func TestSumOfAccountsIsChecked(t *testing.T) {
	for _, c := range []struct {
		name          string
		first, second int
		wrong         bool
	}{{"a transfer", -1, 1, false}, {"half a transfer", -1, 0, true}} {
		kvs := make([]*mvccpb.KeyValue, accounts)
		for i := range kvs {
			change := map[int]int{0: c.first, 1: c.second}[i]
			kvs[i] = &mvccpb.KeyValue{Value: []byte(strconv.Itoa(openingBalance + change))}
		}
		expectWrong(t, c.name, checkSum(t.Context(), clientsOf(kvs...)), c.wrong)
	}
}

func TestSumOfCountersIsChecked(t *testing.T) {
	for sum, wrong := range map[string]bool{"1": true, "2": false, "3": false, "4": true, "two": true} {
		clients := clientsOf(&mvccpb.KeyValue{Value: []byte(sum)})
		for _, outcome := range []error{nil, errors.New("timed out"), nil} {
			_ = clients[0].tally.count(func() error { return outcome })
		}
		expectWrong(t, sum, checkCounters(t.Context(), clients), wrong)
	}
}

func TestLastWriteIsChecked(t *testing.T) {
	for _, c := range []struct {
		name  string
		kvs   []*mvccpb.KeyValue
		wrong bool
	}{
		{"its own value", []*mvccpb.KeyValue{{ModRevision: 5, Value: []byte("own")}}, false},
		{"a later value", []*mvccpb.KeyValue{{ModRevision: 6, Value: []byte("other")}}, false},
		{"an earlier value", []*mvccpb.KeyValue{{ModRevision: 4, Value: []byte("other")}}, true},
		{"another value at its revision", []*mvccpb.KeyValue{{ModRevision: 5, Value: []byte("other")}}, true},
		{"no value", nil, true},
	} {
		clients := clientsOf(c.kvs...)
		expectWrong(t, c.name, clients[0].acknowledged(write{[]string{"key"}, "own", 5}), false)
		expectWrong(t, c.name, checkLastWrites(t.Context(), clients), c.wrong)
		expectWrong(t, "the same revision again", clients[0].acknowledged(write{revision: 5}), true)
	}
}

func TestFailedCompareIsWrong(t *testing.T) {
	c := clientsOf(&mvccpb.KeyValue{ModRevision: 1})[0]
	expectWrong(t, "commit", commit(2, 2)(c, t.Context()), true)
	expectWrong(t, "create-file", c.createFile(t.Context()), true)
}

func TestClosedLoopCountsOnlySuccesses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		outcomes := []error{nil, errors.New("timed out"), nil, wrongResult("lost"), errors.New("again"), nil}
		s := shape{operate: func(c *shapeClient, _ context.Context) (err error) {
			time.Sleep(time.Second)
			c.retries++
			err, outcomes = outcomes[0], outcomes[1:]
			return err
		}}
		var failed failures
		report, retries := runClosedLoop(t.Context(), s, clientsOf(), 5500*time.Millisecond, &failed)
		if report.Ops != 3 || report.Seconds != 6 || retries != 6 {
			t.Errorf("%d operations in %v s, with %d retries", report.Ops, report.Seconds, retries)
		}
		if failed.errors != 2 || failed.wrongResults != 1 || len(failed.first) != 2 {
			t.Errorf("%d errors and %d wrong results: %q", failed.errors, failed.wrongResults, failed.first)
		}
	})
}

// A value that is not a balance must count as a wrong result, which fails the run for any store.
func FuzzParseBalance(f *testing.F) {
	for _, value := range []string{"1000", "-3", "", "1e3"} {
		f.Add(value)
	}
	f.Fuzz(func(t *testing.T, value string) {
		_, notANumber := strconv.Atoi(value)
		_, err := parseBalance(value)
		expectWrong(t, value, err, notANumber != nil)
		_, err = parseCounter(value)
		expectWrong(t, value, err, notANumber != nil && value != "")
	})
}
