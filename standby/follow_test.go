package standby

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/node/standbykeeper"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func TestFollowsLargeValuesDeletesAndLimits(t *testing.T) {
	cputest.Long(t)
	a, b := newPair(t)
	b.run(a)
	b.await(1)
	a.fill()
	a.put("largest", strings.Repeat("v", client.ValueBytesMax))
	var pairs []client.KeyValue
	for i := range 3000 { // their delete takes three pieces
		pairs = append(pairs, client.KeyValue{Key: fmt.Appendf(nil, "%c%01000d", 'A'+i%50, i)})
	}
	_, errs := a.keys.MultiPut(a.ctx, pairs)
	a.check(errors.Join(errs...))
	must(a.admin.SetLimit(a.ctx, &kiloraftpb.SetLimitRequest{Prefix: []byte("q/"), Keys: new(uint64(5))}))
	b.await(a.put("q/1", ""))
	b.expectSame(a)
	must(a.keys.DeleteRange(a.ctx, []byte("A"), []byte("z")))
	b.await(a.put("last", ""))
	b.expectSame(a)
	waittest.Until(t, "the limit has arrived", func() bool { return len(must(b.access(b.ctx, 0)).Limits) == 1 })
	source := must(a.Status(a.ctx))
	if held := standbykeeper.Held(source.Record, source.Now+int64(25*time.Hour)); held != 0 {
		t.Errorf("a day later the source holds its history from %d", held)
	}
	if held := standbykeeper.Held(source.Record, source.Now); held == 0 || held > positionOf(must(b.Status(b.ctx))) {
		t.Errorf("the source holds its history from %d", held)
	}
}

func TestCopyResumesAtALaterRevision(t *testing.T) {
	cputest.Long(t)
	a, b := newPair(t)
	a.fill()
	a.put("\x00gone", "")
	cfg := b.crashing(a, 4, pb.Standby_Advance_FullMethodName) // the attachment, two holds, one piece
	b.refuses(runSession(b.ctx, newHistory(cfg, must(cfg.Connect(b.ctx)))), "crashed")
	b.refuses(Promote(b.ctx, b.from(a)), "initial copy")
	b.refuses(AcceptLoss(b.ctx, b.from(nil), 0, nil), "initial copy")
	must(a.keys.Delete(a.ctx, []byte("\x00gone")))
	b.catchUp(compacted{a, a.put("\x00f", "changed")})
	b.expectSame(a)
}

// compacted has no history below a revision. A Kiloraft would keep it for its retention.
type compacted struct {
	Source
	below shard.Revision
}

func (c compacted) first(ctx context.Context, start []byte, at shard.Revision) (shard.Row, error) {
	if at < c.below {
		return shard.Row{}, shard.ErrCompacted
	}
	return c.Source.first(ctx, start, at)
}

func (c compacted) count(ctx context.Context, at shard.Revision) (int64, error) {
	if at < c.below {
		return 0, shard.ErrCompacted
	}
	return c.Source.count(ctx, at)
}

func (c compacted) scan(ctx context.Context) (pageReader, error) {
	read, err := c.Source.scan(ctx)
	return func(start []byte, at shard.Revision) ([]shard.Row, []byte, error) {
		if at < c.below {
			return nil, nil, shard.ErrCompacted
		}
		return read(start, at)
	}, err
}

func (c compacted) watch(ctx context.Context, after shard.Revision, deliver func(events) error) error {
	if after < c.below {
		return shard.ErrCompacted
	}
	return c.Source.watch(ctx, after, deliver)
}

func TestCatchesUpAfterACompaction(t *testing.T) {
	cputest.Long(t)
	a, b := newPair(t)
	for _, key := range []string{"\x00", "stays", "changed", "again", "\xff\xff"} {
		a.put(key, "1")
	}
	b.catchUp(a)
	b.expectSame(a)
	for _, key := range []string{"\x00", "again", "\xff\xff"} {
		must(a.keys.Delete(a.ctx, []byte(key)))
	}
	a.fill()
	a.put("again", "1")
	a.put("again", "2")
	b.catchUp(compacted{a, a.put("changed", "2")})
	b.expectSame(a)
	if must(b.Status(b.ctx)).Record.Floor < 30 {
		t.Error("the history does not begin anew")
	}
}

// impostor has the keys of one cluster and the ID of another, like an etcd that was wiped.
type impostor struct {
	Source
	original Source
}

func (i impostor) id(ctx context.Context) (string, error) { return i.original.id(ctx) }

func (i impostor) describe(ctx context.Context, s *pb.Status) (*pb.Source, error) {
	return i.original.describe(ctx, s)
}

func TestRefusesAnotherHistory(t *testing.T) {
	a, b := newPair(t)
	a.put("a", "1")
	position := a.put("b", "1")
	b.catchUp(a)
	other := newSite(t, clustertest.Config{})
	follow := func(source Source) error {
		s, err := newSession(b.ctx, newHistory(b.from(source), source), must(b.settled(b.ctx)))
		if err != nil {
			return err
		}
		return s.follow(b.ctx, func() bool { return true })
	}
	b.refuses(follow(other), "but the standby is following")
	b.refuses(follow(impostor{other, a}), "it is at revision")
	for i := 0; other.put(fmt.Sprint("b", i), "") <= position; i++ {
	}
	b.refuses(follow(impostor{other, a}), "different keys at revision")
	v := must(Verify(b.ctx, b.from(impostor{other, a})))
	if v.Differing != v.Keys || v.Keys < 3 || v.Differences[0].Key != "a" || !v.SameUsers {
		t.Errorf("verdict %+v", v)
	}
	b.refuses(follow(impostor{compacted{other, other.put("c", "")}, a}), "differed at revision")
	b.expectSame(a)

	b.refuses(Run(b.ctx, other.from(a)), "is not a standby")
	b.refuses(follow(b), "is itself a standby")
}

func TestKeysOfAnEndedLeaseGoAfterALoss(t *testing.T) {
	a, b := newPair(t)
	b.catchUp(a)
	lease := must(a.keys.Grant(a.ctx, time.Hour)).ID
	at := a.put("lock", "", client.WithLease(lease))
	a.check(a.keys.Revoke(a.ctx, lease))
	s := b.session(a)
	rows := []shard.Row{must(a.first(a.ctx, nil, at))}
	b.check(s.write(b.ctx, piece{rows: rows, seal: &pb.Checkpoint{Revision: uint64(at)}}))
	b.check(s.leases.sync(b.ctx, rereadAll))
	if !must(b.listLeases(b.ctx))[uint64(lease)].GetEnding() {
		t.Fatal("the lock's lease has no record that ends it")
	}
	b.check(AcceptLoss(b.ctx, b.from(nil), 0, func(*pb.Status) error { return nil }))
	waittest.Until(t, "the lock is free", func() bool { return len(b.rows(0)) == 0 })
}

func TestLagCountsOnlyWhatIsReached(t *testing.T) {
	c := newCollector(&pb.Checkpoint{Revision: 5, Time: 1})
	c.questions = []*pb.Checkpoint{{Revision: 7, Time: 2}, {Revision: 7, Time: 3}, {Revision: 9, Time: 4}}
	for i, want := range []int64{1, 3, 3, 4} {
		c.reach(shard.Revision(6 + i))
		if c.reached.Time != want {
			t.Fatalf("reached %v, want the time %d", c.reached, want)
		}
	}
}

type withoutLeases struct{ Source }

func (withoutLeases) listLeases(context.Context) (leaseSet, error) { return nil, errCrashed }

func TestLagRisesWhileAPollFails(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	a, b := newPair(t)
	b.run(withoutLeases{a})
	waittest.Until(t, "the lag rises", func() bool {
		b.await(a.put("k", ""))
		lag, _ := standbykeeper.Lag(must(b.Status(b.ctx)))
		return lag > time.Second
	})
}

func TestPiecesAreSealedOnlyBetweenRevisions(t *testing.T) {
	c := newCollector(&pb.Checkpoint{Revision: 1})
	c.pieces = make(chan piece, 10)
	for _, revision := range []shard.Revision{2, 3, 3, 5, 5, 6} {
		row := shard.Row{Key: shard.UserKey([]byte("k")), Value: make([]byte, standbykeeper.PieceBytes/2), Revision: revision}
		must(0, c.add(t.Context(), events{rows: []shard.Row{row}}))
		c.offer()
	}
	close(c.pieces)
	var got []string
	for p := range c.pieces {
		got = append(got, fmt.Sprint(len(p.rows), " to ", p.seal.GetRevision()))
	}
	if want := []string{"2 to 0", "1 to 4", "2 to 5"}; !slices.Equal(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}
}

func TestOutlastsRestartsAndASecondProcess(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	a, b := newPair(t)
	stopFirst := b.run(a)
	b.await(a.put("1", ""))
	for _, s := range []*site{a, b} {
		s.running.StopNode(0)
		s.running.StartNode(0)
		b.await(a.put(s.name, ""))
	}
	stopSecond := b.run(dialSite(t, a.running)) // the first one's connection may still wait to reconnect
	a.fill()
	b.await(a.put("2", ""))
	stopSecond()
	b.await(a.put("3", ""))
	stopFirst()
	b.expectSame(a)
}

func TestFollowsALongBatchWhole(t *testing.T) {
	cputest.Long(t)
	a, b := newPair(t)
	b.run(a)
	b.await(a.put("first", ""))
	var puts []client.BatchOp
	for i := range shard.BatchListMax {
		puts = append(puts, client.PutOp(fmt.Append([]byte{byte(i)}, i), make([]byte, 350)))
	}
	revision := must(a.keys.Batch(a.ctx, client.BatchRequest{Then: puts})).Revision
	b.await(revision)
	b.expectSame(a)
	if before, after := len(b.rows(revision-1)), len(b.rows(revision)); after-before != len(puts) {
		t.Errorf("the standby has %d keys before the batch's revision, and %d at it", before, after)
	}
}

func TestFollowsAppends(t *testing.T) {
	cputest.Long(t)
	a, b := newPair(t)
	b.run(a)
	b.await(a.put("first", ""))
	appends := client.BatchRequest{Then: []client.BatchOp{client.AppendOp([]byte("o/"), nil, []byte("v")),
		client.PutOp([]byte("\xf0"), nil), client.AppendOp([]byte("\xf0o/"), nil, []byte("w"))}}
	last := must(a.keys.Batch(a.ctx, appends))
	b.await(last.Revision)
	b.expectSame(a)
	if rows := b.rows(last.Revision); len(rows) != 4 {
		t.Errorf("the standby has %v", rows)
	}
}
