package server_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/rpc/tracing"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/tracetest"
)

func mustServe[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}

func TestCallsOfAllThreeAPIsAreRecorded(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	collector := tracetest.Start(t)
	c := clustertest.Start(t, clustertest.Config{Nodes: 3, Change: func(cfg *server.Config) {
		cfg.Tracing = tracing.Config{Enabled: true, Address: collector.Address, Service: "store"}
	}})
	ctx, conn := t.Context(), c.Conn()
	kv, cluster, diagnosis := etcdpb.NewKVClient(conn), pb.NewClusterClient(conn), pb.NewDiagnosisClient(conn)
	traced := metadata.AppendToOutgoingContext(ctx, tracing.Header, fmt.Sprintf("00-%x-%x-01", "the-traced-calls", "a-parent"))
	mustServe(kv.Put(traced, &etcdpb.PutRequest{Key: []byte("grpc/classified"), Value: []byte("classified")}))
	mustServe(kv.Txn(ctx, &etcdpb.TxnRequest{Compare: []*etcdpb.Compare{{Key: []byte("grpc/classified")}}}))
	mustServe(c.Client().Put(ctx, []byte("native/k"), nil))
	last := mustServe(kv.DeleteRange(ctx, &etcdpb.DeleteRangeRequest{Key: []byte("native/k")})).Header.Revision
	mustServe(kv.Compact(ctx, &etcdpb.CompactionRequest{Revision: last}))
	web := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	mustServe(web.Post("http://"+c.Endpoints[1]+"/v3/kv/range", "", strings.NewReader(`{"key":"anNvbi9r"}`))).Body.Close()
	first := mustServe(grpc.NewClient(c.Endpoints[0], grpc.WithTransportCredentials(insecure.NewCredentials())))
	defer first.Close()
	watches := mustServe(etcdpb.NewWatchClient(first).Watch(ctx))
	create := &etcdpb.WatchRequest_CreateRequest{CreateRequest: &etcdpb.WatchCreateRequest{Key: []byte("leak/k")}}
	cancel := &etcdpb.WatchRequest_CancelRequest{CancelRequest: &etcdpb.WatchCancelRequest{}}
	for _, q := range append(slices.Repeat([]*etcdpb.WatchRequest{{RequestUnion: create}}, 4),
		&etcdpb.WatchRequest{RequestUnion: cancel}) {
		mustServe(q, watches.Send(q))
		mustServe(watches.Recv())
	}

	clustertest.Eventually(t, "the rows are there", func() error {
		var rows []string
		for _, r := range mustServe(diagnosis.Callers(ctx, &pb.CallersRequest{Seconds: 3600})).Callers {
			rows = append(rows, fmt.Sprintln(r.Host, r.Method, r.Prefix, r.FailedCompares, r.Seconds > 0, r.Watches > 0))
		}
		for _, want := range []string{"KV/Put grpc/ 0 true false", "KV/Txn grpc/ 1 true false",
			"KV/Range json/ 0 true false", "native/put native/ 0 true false", "Watch/Watch leak/ 0 false true"} {
			if !slices.Contains(rows, "127.0.0.1 "+want+"\n") {
				return fmt.Errorf("%s lack %s", rows, want)
			}
		}
		return nil
	})
	for name, want := range map[string]float64{ // over all nodes
		"etcd_debugging_mvcc_watcher_total": 3, "etcd_debugging_mvcc_slow_watcher_total": 0,
		"etcd_mvcc_put_total": 3 * 2, "etcd_mvcc_delete_total": 3, "etcd_mvcc_range_total": 1, "etcd_mvcc_txn_total": 1,
		"etcd_debugging_mvcc_keys_total": 3, "etcd_debugging_mvcc_compact_revision": 3 * float64(last),
		"etcd_server_proposals_pending": 0, `grpc_server_handled_total "LeaseGrant" "Unavailable"`: 0,
	} {
		waittest.Until(t, fmt.Sprint(name, " is ", want), func() bool {
			var sum float64
			for _, address := range c.Endpoints {
				sum += scrapeNode(t, address).sum(name)
			}
			return sum == want
		})
	}
	waittest.Until(t, "the history has the clients' latency", func() bool {
		mustServe(kv.Put(ctx, &etcdpb.PutRequest{Key: []byte("k")}))
		series := mustServe(cluster.History(ctx, &pb.HistoryRequest{Seconds: 60})).Cluster.ClientWriteP99Seconds
		return slices.ContainsFunc(series, func(seconds float32) bool { return seconds > 0 })
	})
	waittest.Until(t, "a span arrives", func() bool { return len(collector.Spans("store")) > 0 })
	spans := collector.Spans("store")
	if got := fmt.Sprintf("%d %s %s %s", len(spans), spans[0].Name, spans[0].TraceId, spans[0].ParentSpanId); got !=
		"1 etcdserverpb.KV/Put the-traced-calls a-parent" || strings.Contains(fmt.Sprint(spans), "classified") {
		t.Errorf("the spans are %v", spans)
	}

	c.StopNode(2)
	c.StopNode(1)
	if r := mustServe(diagnosis.Callers(ctx, &pb.CallersRequest{})); len(r.MissingNodes) != 2 {
		t.Errorf("without a majority: %v", r)
	}
}
