package server_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// A pin is refused before the cluster is finalized, is stored afterwards, and then outlasts all processes.
func TestPinsAreStoredOnceFinalized(t *testing.T) {
	cputest.Long(t)
	c := clustertest.Start(t, clustertest.Config{Nodes: 3, Version: clusterversion.V14})
	ctx, admin, cluster := t.Context(), pb.NewAdminClient(c.Conn()), pb.NewClusterClient(c.Conn())
	pin := &pb.Pin{Prefix: []byte("hot/"), Nodes: []uint64{1, 2, 3}}
	for _, dryRun := range []bool{true, false} {
		_, err := admin.SetPin(ctx, &pb.SetPinRequest{Pin: pin, DryRun: dryRun})
		if !strings.Contains(fmt.Sprint(err), "kiloraft upgrade finalize") {
			t.Errorf("at version 14: %v", err)
		}
	}
	mustServe(admin.FinalizeUpgrade(ctx, &pb.FinalizeUpgradeRequest{}))
	if r := mustServe(cluster.ListPins(ctx, &pb.ListPinsRequest{})); len(r.Pins) > 0 {
		t.Fatalf("a refused pin was stored: %v", r)
	}
	clustertest.Eventually(t, "the node accepts the pin", func() error {
		_, err := admin.SetPin(ctx, &pb.SetPinRequest{Pin: pin})
		return err
	})

	c.Stop()
	for i := range c.Endpoints {
		c.StartNode(i)
	}
	clustertest.Eventually(t, "placement has met the pin", func() error {
		r, err := cluster.ListPins(ctx, &pb.ListPinsRequest{})
		if err != nil || len(r.Pins) != 1 || !pins.IsMet(r.Pins[0]) ||
			!pins.FromProto(r.Pins[0].Pin).Equal(pins.FromProto(pin)) {
			return fmt.Errorf("%v, %v", r, err)
		}
		return nil
	})
}

// etcd's tools remove a member before they add its successor, and know nothing of pins.
func TestAPinDoesNotKeepAMemberFromLeaving(t *testing.T) {
	cputest.Long(t)
	nodes := newEtcdNodes(t, 3, 3)
	a, c, ctx := nodes[0], nodes[2], t.Context()
	startEtcdNodes(nodes...)
	a.put()
	expectStatus := func(want string) {
		t.Helper()
		clustertest.Eventually(t, "the pin is "+want, func() error {
			r, err := pb.NewClusterClient(a.conn).ListPins(ctx, &pb.ListPinsRequest{})
			if err != nil || len(r.Pins) != 1 || !strings.HasPrefix(pins.StatusText(r.Pins[0]), want) {
				return fmt.Errorf("%v, %v", r, err)
			}
			return nil
		})
	}
	pin := &pb.Pin{Prefix: []byte("k"), Nodes: []uint64{1, 2, 3}, Leader: uint64(c.node)}
	clustertest.Eventually(t, "the node accepts the pin", func() error {
		_, err := pb.NewAdminClient(a.conn).SetPin(ctx, &pb.SetPinRequest{Pin: pin})
		return err
	})
	expectStatus("met")
	must(a.remove(c.id))
	a.expectList("a b", 2)
	a.expectKey()
	expectStatus("not met")
}

// With more members, the other shards get more voters. A pinned locality does not, and must not hold up the promotion.
func TestALearnerOutsideAPinnedLocalityIsPromoted(t *testing.T) {
	cputest.Long(t)
	nodes := newEtcdNodes(t, 4, 3)
	a, d, ctx := nodes[0], nodes[3], t.Context()
	for _, n := range nodes[:3] {
		n.cfg.Locality = "region=eu"
	}
	d.cfg.Locality = "region=us"
	startEtcdNodes(nodes[:3]...)
	a.put()
	clustertest.Eventually(t, "the node accepts the pin and the setting", func() error {
		admin := pb.NewAdminClient(a.conn)
		pin := &pb.Pin{Prefix: []byte("k"), Locality: "region=eu"}
		if _, err := admin.SetPin(ctx, &pb.SetPinRequest{Pin: pin}); err != nil {
			return err
		}
		_, err := admin.SetSetting(ctx, &pb.SetSettingRequest{Name: catalog.PlacementReplicas, Value: "5"})
		return err
	})
	added := mustServe(a.add(d, true))
	startEtcdNodes(d)
	clustertest.Eventually(t, "the learner is promoted", func() error {
		_, err := a.promote(added.Member.ID)
		return err
	})
	a.expectKey()
	for _, sh := range mustServe(pb.NewClusterClient(a.conn).ListShards(ctx, &pb.ListShardsRequest{})).Shards {
		pinned := bytes.Equal(sh.Descriptor_.Start, shard.UserKey([]byte("k")))
		if replicas := sh.Descriptor_.Replicas; pinned != (len(replicas) == 3) {
			t.Errorf("the shard from %q has %v", sh.Descriptor_.Start, replicas)
		}
	}
}
