package server_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// The first calls are too short for a member to count on their answers. The next goes to another member.
func TestAPromotionThatOutlastsItsCallSucceedsInTheNext(t *testing.T) {
	nodes := newEtcdNodes(t, 2, 1)
	a, b := nodes[0], nodes[1]
	startEtcdNodes(a)
	must(a.add(b, true))
	startEtcdNodes(b)
	timeout := time.Millisecond
	clustertest.Eventually(t, "the promotion has ended", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		timeout = min(timeout+time.Millisecond, 500*time.Millisecond)
		_, err := a.MemberPromote(ctx, &etcdpb.MemberPromoteRequest{ID: b.id})
		if b.status().IsLearner {
			return errors.Join(errors.New("the member is a learner"), err)
		}
		return nil
	})
	b.expect(nil)(b.promote(b.id))
	a.expectList("a b", 2)
	clustertest.Eventually(t, "a promotion that was answered is refused", func() error {
		if _, err := a.promote(b.id); !errors.Is(err, rpctypes.ErrGRPCMemberNotLearner) {
			return fmt.Errorf("got %v", err)
		}
		return nil
	})
}

// Placement is paused, so that the member has connected to its peers before its removal ends.
func TestOnlyAMemberThatStaysLogsEtcdsSentenceForAConnection(t *testing.T) {
	cputest.Long(t)
	nodes := newEtcdNodes(t, 3, 3)
	a, c, ctx := nodes[0], nodes[2], t.Context()
	log := must(os.Create(filepath.Join(t.TempDir(), "log")))
	t.Cleanup(func() { _ = log.Close() })
	c.cfg.Logger = slog.New(slog.NewTextHandler(log, nil))
	sentences := func() int { return strings.Count(string(must(os.ReadFile(log.Name()))), "established TCP streaming") }
	pause := func(value string) {
		must(pb.NewAdminClient(a.conn).SetSetting(ctx, &pb.SetSettingRequest{Name: catalog.PlacementPaused, Value: value}))
	}
	startEtcdNodes(nodes...)
	pause("true")
	c.stop()
	asMember := sentences()
	if asMember == 0 {
		t.Error("a member has not logged the sentence")
	}
	go func(id uint64) { _, _ = a.remove(id) }(c.id)
	clustertest.Eventually(t, "the removal has begun", func() error {
		r, err := pb.NewClusterClient(a.conn).ListOperations(ctx, &pb.ListOperationsRequest{})
		if len(r.GetOperations()) == 0 {
			return errors.Join(errors.New("there is no operation"), err)
		}
		return nil
	})
	for _, when := range []string{"during", "after"} {
		c.start()
		select {
		case <-c.ready:
			pause("false")
		case <-c.ended:
		}
		if <-c.ended; !errors.Is(c.err, catalog.ErrRemoved) || sentences() != asMember {
			t.Fatalf("a start %s the removal logs the sentence %d times, and ends with %v", when, sentences()-asMember, c.err)
		}
	}
}
