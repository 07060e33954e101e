package server_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func TestAtMostOneOfThreeVotersIsDrained(t *testing.T) {
	cputest.Long(t)
	c := clustertest.Start(t, clustertest.Config{Nodes: 3})
	ctx, admin, cluster := t.Context(), pb.NewAdminClient(c.Conn()), pb.NewClusterClient(c.Conn())
	for passed := 0; passed < 3; {
		var drains sync.WaitGroup
		var errs [3]error
		for i := range errs {
			drains.Go(func() { _, errs[i] = admin.DrainNode(ctx, &pb.DrainNodeRequest{Node: uint64(i + 1)}) })
		}
		drains.Wait()
		drained := 0
		for i, n := range mustServe(cluster.ListNodes(ctx, &pb.ListNodesRequest{})).Nodes {
			if (errs[i] == nil) != (n.State == shard.Draining.String()) {
				t.Fatalf("node %d is %s after the drains have returned %v", n.Id, n.State, errs)
			}
			if errs[i] == nil {
				drained++
				mustServe(admin.DrainNode(ctx, &pb.DrainNodeRequest{Node: n.Id, Undo: true}))
			}
		}
		if passed += drained; drained > 1 || !strings.Contains(fmt.Sprint(errs), "drained") {
			t.Fatalf("%d drains have passed: %v", drained, errs)
		}
	}
}

func TestTheRemovalOfAMemberDoesNotCountOnADrainedOne(t *testing.T) {
	cputest.Long(t)
	nodes := newEtcdNodes(t, 3, 3)
	a, b, c := nodes[0], nodes[1], nodes[2]
	startEtcdNodes(nodes...)
	a.put()
	clustertest.Eventually(t, "the member is drained", func() error {
		id := mustServe(pb.NewClusterClient(b.conn).Info(t.Context(), &pb.InfoRequest{})).NodeId
		_, err := pb.NewAdminClient(a.conn).DrainNode(t.Context(), &pb.DrainNodeRequest{Node: id})
		return err
	})
	a.expect(rpctypes.ErrGRPCUnhealthy)(a.remove(c.id))
}
