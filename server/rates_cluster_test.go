package server_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/access/ratelimit"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
)

const ratedPrefix = "rated/"

// setRate returns the nodes that have not confirmed the rate.
func (x *limitsTest) setRate(t *testing.T, rate uint64) (silent []uint64) {
	t.Helper()
	return x.setLimit(t, &pb.SetLimitRequest{Prefix: []byte(ratedPrefix), Rate: &rate}).SilentNodes
}

// rateMetric returns kiloraft_limit_NAME of ratedPrefix on a node, or -1.
func (x *limitsTest) rateMetric(t *testing.T, node int, name string) int {
	t.Helper()
	_, text := x.request(t, http.MethodGet, "http://"+x.http[node]+"/metrics", "")
	_, rest, _ := strings.Cut(text, fmt.Sprintf("\nkiloraft_limit_%s{prefix=%q,user=\"\"} ", name, ratedPrefix))
	line, _, _ := strings.Cut(rest, "\n")
	value, err := strconv.ParseFloat(line, 64)
	if err != nil {
		return -1
	}
	return int(value)
}

// cost returns what each node has charged for a call.
func (x *limitsTest) cost(t *testing.T, call func() error) (each [3]int, sum int) {
	t.Helper()
	for i := range each {
		each[i] = -x.rateMetric(t, i, "rate_charged_total")
	}
	if err := call(); err != nil {
		t.Fatal(err)
	}
	for i := range each {
		each[i] += x.rateMetric(t, i, "rate_charged_total")
		sum += each[i]
	}
	return each, sum
}

// etcdAt returns a client of etcd's API that calls one node, and repeats nothing.
func (x *limitsTest) etcdAt(t *testing.T, node int) etcdpb.KVClient {
	conn, err := grpc.NewClient(x.Endpoints[node], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return etcdpb.NewKVClient(conn)
}

// behind returns a client that reaches only one node, as through a forwarded port.
func (x *limitsTest) behind(t *testing.T, node int) *client.Client {
	dialer := router.NewGRPCDialer(nil, grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		if address != x.Endpoints[node] {
			return nil, errors.New("no route to that node")
		}
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}))
	c, err := client.Open(x.ctx, client.Options{Endpoints: x.Endpoints[node : node+1], Dialer: dialer})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// Each call enters at every node in turn, so two times out of three another node executes it.
func (x *limitsTest) requestsAreChargedOnce(t *testing.T) {
	// An attempt that a leader has admitted is paid, also if that leader is replaced and the client sends it again.
	if _, err := pb.NewAdminClient(x.Conn()).SetSetting(x.ctx, &pb.SetSettingRequest{Name: catalog.PlacementPaused, Value: "true"}); err != nil {
		t.Fatal(err)
	}
	if silent := x.setRate(t, limits.RateMax); len(silent) > 0 {
		t.Logf("the nodes %v were slow", silent)
		x.awaitRate(t, limits.RateMax)
	}
	key, relayed := []byte(ratedPrefix+"k"), uint64(0)
	for node := range x.Endpoints {
		if rate := x.rateMetric(t, node, "rate"); rate != limits.RateMax {
			t.Fatalf("node %d has confirmed the change, and has the rate %d", node, rate)
		}
		var here [3]int
		here[node] = 1
		etcd, native := x.etcdAt(t, node), x.behind(t, node)
		if each, _ := x.cost(t, func() error { return failure(etcd.Put(x.ctx, &etcdpb.PutRequest{Key: key})) }); each != here {
			t.Errorf("etcd's put at node %d costs %v", node, each)
		}
		for name, call := range map[string]func() error{
			"put": func() error { return failure(native.Put(x.ctx, key, nil)) },
			"batch that another shard coordinates": func() error {
				return failure(native.Batch(x.ctx, client.BatchRequest{Then: []client.BatchOp{client.PutOp([]byte("b"), nil), client.PutOp(key, nil)}}))
			},
			"count": func() error { return failure(native.Count(x.ctx, key, []byte(ratedPrefix+"l"), 0)) },
		} {
			if each, sum := x.cost(t, call); sum != 1 {
				t.Errorf("a native %s through node %d costs %v", name, node, each)
			}
		}
		if each, sum := x.cost(t, func() error { return failure(native.Count(x.ctx, nil, nil, 0)) }); sum != 0 {
			t.Errorf("everybody is an operator with --insecure, but a count of all keys costs %v", each)
		}
		relayed += native.Router().Stats().ConnectionsRelayed
	}
	if relayed < 2 {
		t.Errorf("%d connections were relayed", relayed)
	}
}

func (x *limitsTest) awaitRate(t *testing.T, rate int) {
	t.Helper()
	clustertest.Eventually(t, "all nodes have the rate", func() error {
		for node := range x.Endpoints {
			if got := x.rateMetric(t, node, "rate"); got != rate {
				return fmt.Errorf("node %d has %d", node, got)
			}
		}
		return nil
	})
}

// A use is an average over 10 s, and a machine that stalls for so long begins again.
func (x *limitsTest) operatorsSeeRates(t *testing.T) {
	put := func(node, tokens int) error {
		return failure(x.etcdAt(t, node).Put(x.ctx, &etcdpb.PutRequest{Key: []byte(ratedPrefix + "k"), Value: make([]byte, (tokens-1)*ratelimit.TokenBytes)}))
	}
	says := func(text string) error {
		s, err := pb.NewClusterClient(x.Conn()).Status(x.ctx, &pb.StatusRequest{})
		if err != nil || !slices.ContainsFunc(s.Problems, func(p string) bool { return strings.HasPrefix(p, `prefix "rated/": `+text) }) {
			return fmt.Errorf("the status has %q, %v", s.GetProblems(), err)
		}
		return nil
	}
	clustertest.Eventually(t, "the status shows a rate", func() error {
		if silent := append(x.setRate(t, limits.RateMax), x.setRate(t, 10)...); len(silent) > 0 { // a new rate has no use yet
			return fmt.Errorf("the nodes %v are slow", silent)
		}
		// Each node admits the rate by itself, so the use is that of the busiest one and not the sum.
		if err := errors.Join(put(0, 70), put(1, 70)); err != nil {
			return err
		}
		if says("") == nil {
			t.Error("two nodes at 70 % are near the rate")
		}
		if err := errors.Join(put(2, 89), says("near its limit at")); err != nil {
			return err
		}
		if put(2, 1) == nil {
			return errors.New("the debt is paid already")
		}
		return says("throttled at")
	})
	if refused := x.rateMetric(t, 2, "rate_refused_total"); refused < 1 {
		t.Errorf("the node has counted %d refusals", refused)
	}
}

func (x *limitsTest) absentNodeFollows(t *testing.T) {
	x.StopNode(2)
	if silent := x.setRate(t, 77); len(silent) == 0 {
		t.Error("a node that is stopped has confirmed a change")
	}
	x.StartNode(2)
	clustertest.Eventually(t, "the node serves", func() error {
		return failure(x.etcdAt(t, 2).Range(x.ctx, &etcdpb.RangeRequest{Key: []byte("k")}))
	})
	x.awaitRate(t, 77)
}
