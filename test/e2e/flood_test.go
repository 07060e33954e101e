package e2e

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// flood sends transactions over one connection, and counts how they end.
type flood struct {
	conn     *grpc.ClientConn
	rejected atomic.Int64
	served   atomic.Int64 // after the first rejection
	answered atomic.Bool  // a call has succeeded since the test has last looked
}

// write repeats a transaction that costs the node far more than the test, until ctx ends.
func (f *flood) write(ctx context.Context, writer int) {
	txn := &etcdpb.TxnRequest{}
	for i := range 64 {
		put := &etcdpb.PutRequest{Key: fmt.Appendf(nil, "flood/%d/%d", i, writer), PrevKv: true}
		txn.Success = append(txn.Success, &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestPut{RequestPut: put}})
	}
	for ctx.Err() == nil {
		call, cancel := context.WithTimeout(ctx, time.Second)
		switch _, err := etcdpb.NewKVClient(f.conn).Txn(call, txn); {
		case errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests):
			f.rejected.Add(1)
			<-call.Done() // otherwise rejected calls would use up the machine
		case err == nil:
			f.answered.Store(true)
			if f.rejected.Load() > 0 {
				f.served.Add(1)
			}
		}
		cancel()
	}
}

// TestFloodIsRejectedInPart adds writers until a node with one CPU is overloaded, however fast the machine is.
func TestFloodIsRejectedInPart(t *testing.T) {
	cputest.Long(t)
	c := newCluster(t)
	node := c.addNode("--insecure")
	node.Wrapper = []string{"env", "GOMAXPROCS=1"}
	node.start()
	c.mustRun(nil, "init", "--timeout", "30s")
	c.waitHealthy()

	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	f, key := &flood{conn: node.plainConnection()}, []byte("watched")
	create := &etcdpb.WatchRequest_CreateRequest{CreateRequest: &etcdpb.WatchCreateRequest{Key: key}}
	watch := beginCall(ctx, t, f.conn, etcdpb.Watch_Watch_FullMethodName, &etcdpb.WatchRequest{RequestUnion: create})
	var watched etcdpb.WatchResponse
	if err := watch.RecvMsg(&watched); err != nil || !watched.Created {
		t.Fatalf("the watch has not begun: %v, %v", &watched, err)
	}

	const enough, writersPerStep, writersMax = 100, 200, 20_000
	flooding, stop := context.WithTimeout(ctx, time.Minute)
	var calls sync.WaitGroup
	writers, complete := 0, false
	var byWindow float64 // a full memory budget rejects calls too, with the same error
	for ; !complete && flooding.Err() == nil; time.Sleep(100 * time.Millisecond) {
		// On a machine that stalls, more writers would only keep each other from sending their calls in time.
		if answered := f.answered.Swap(false); (answered || writers == 0) && byWindow < enough && writers < writersMax {
			for writer := writers; writer < writers+writersPerStep; writer++ {
				calls.Go(func() { f.write(flooding, writer) })
			}
			writers += writersPerStep
		}
		if f.rejected.Load() >= enough {
			counted, _ := node.Metric("kiloraft_overload_rejections_total") // the next iteration asks again
			byWindow = max(byWindow, counted)
		}
		complete = byWindow >= enough && f.rejected.Load() >= enough && f.served.Load() >= enough
	}
	stop()
	calls.Wait()
	t.Logf("%d writers: %d rejected, %v of them by overload control; %d served",
		writers, f.rejected.Load(), byWindow, f.served.Load())
	if !complete {
		t.Errorf("want %d rejected by overload control, and as many served after the first rejection", enough)
	}

	c.mustRun(nil, "kv", "put", string(key), "v", "--timeout", "1m")
	for len(watched.Events) == 0 {
		if err := watch.RecvMsg(&watched); err != nil || watched.Canceled {
			t.Fatalf("the watch has not survived the flood: %v, %v", &watched, err)
		}
	}
}

func TestOverloadControlIsSwitchedWithoutARestart(t *testing.T) {
	cputest.Long(t)
	c := newCluster(t)
	node := c.addNode("--insecure")
	node.start()
	c.mustRun(nil, "init", "--timeout", "30s")
	c.waitHealthy()
	for _, on := range []bool{false, true} {
		c.mustRun(nil, "settings", "set", "overload.control", fmt.Sprint(on))
		c.waitFor(time.Minute, fmt.Sprint("overload control is ", on), func() bool {
			return (node.metric(`kiloraft_overload_limit{requests="writes"}`) > 0) == on
		})
	}
}
