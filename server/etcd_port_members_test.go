package server

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// runWithEtcdPort runs a node with an open etcd port at an address, or with none for "". stop returns when it has ended.
func runWithEtcdPort(t *testing.T, c Config, address string) (ready <-chan struct{}, stop func()) {
	if address != "" {
		c.EtcdPort = EtcdPortConfig{ListenURLs: []string{"http://" + address}, AllowPlaintext: true, AllowAnonymous: true}
	}
	s := runStoppable(t, c)
	return s.ready, s.stop
}

// TestEtcdPortMembers follows the list of members through the life of a cluster. Node 1 has the only voter of the meta shard, and
// node 2 is asked.
func TestEtcdPortMembers(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	first := testConfig(t)
	second := testConfig(t, first.Listen)
	a, b, moved := porttest.Reserve(t), porttest.Reserve(t), porttest.Reserve(t)
	_, stopFirst := runWithEtcdPort(t, first, a)
	secondReady, _ := runWithEtcdPort(t, second, b)
	connect := func(address string) *grpc.ClientConn {
		return dial(t, address, insecure.NewCredentials(), append(api.DialOptions(), grpc.WithDefaultCallOptions(grpc.WaitForReady(true)))...)
	}
	members, admin := etcdpb.NewClusterClient(connect(b)), pb.NewAdminClient(connect(first.Listen))
	await := func(when string, linearizable bool, ofFirst ...string) {
		t.Helper()
		for want, got := fmt.Sprint([][]string{ofFirst, {"http://" + b}}), ""; got != want; time.Sleep(10 * time.Millisecond) {
			r, err := members.MemberList(ctx, &etcdpb.MemberListRequest{Linearizable: linearizable})
			if ctx.Err() != nil {
				t.Fatalf("%s: %s, %v; want %s", when, got, err, want)
			}
			var urls [][]string
			for _, m := range r.GetMembers() {
				urls = append(urls, m.ClientURLs)
			}
			got = fmt.Sprint(urls)
		}
	}
	expectListed := func(when string) {
		t.Helper()
		r, err := pb.NewClusterClient(connect(second.Listen)).ListNodes(ctx, &pb.ListNodesRequest{})
		if err != nil || len(r.Nodes) != 2 || fmt.Sprint(r.Nodes[0].EtcdUrls, r.Nodes[1].EtcdUrls) != fmt.Sprintf("[http://%s] [http://%s]", a, b) {
			t.Errorf("%s: the nodes are %v, %v", when, r, err)
		}
	}

	if _, err := members.MemberList(ctx, &etcdpb.MemberListRequest{}); status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "cluster") {
		t.Errorf("before there is a cluster: %v", err)
	}
	if code, body, err := getHTTP("http://"+b+"/livez", nil); code != http.StatusOK {
		t.Errorf("/livez before there is a cluster: %d %s, %v", code, body, err)
	}
	succeed(admin.Init(ctx, &pb.InitRequest{Shards: 1}))
	select {
	case <-secondReady:
	case <-ctx.Done():
	}
	await("in the new cluster", true, "http://"+a)
	expectListed("in the new cluster")

	stopFirst()
	r, err := members.MemberList(ctx, &etcdpb.MemberListRequest{})
	if err != nil || len(r.Members) != 2 || fmt.Sprint(r.Members[0].ClientURLs) != "[http://"+a+"]" {
		t.Errorf("while the meta shard does not answer: %v, %v", r, err)
	}
	_, stopFirst = runWithEtcdPort(t, first, moved)
	await("after a restart with another URL", false, "http://"+moved)
	stopFirst()
	runWithEtcdPort(t, first, "")
	await("after a restart without the port", true)
}
