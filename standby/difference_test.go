package standby

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

const churnKeys = 48

// churning is a source with small pages. After each it takes random writes, and no scan reads an earlier revision.
type churning struct {
	*site
	random  *rand.Rand
	lease   shard.LeaseID
	written atomic.Uint64  // the revision of the last write
	gapTo   shard.Revision // watches cannot begin below it
	begun   int            // scans from the first key
	onPage  func()
}

func newChurning(s *site, seed uint64) *churning {
	c := &churning{site: s, random: rand.New(rand.NewPCG(seed, 0)), lease: must(s.keys.Grant(s.ctx, time.Hour)).ID}
	c.churn(2 * churnKeys)
	return c
}

func (c *churning) churn(writes int) {
	key := func() string { return string([]byte{byte(1 + 5*c.random.IntN(churnKeys))}) }
	for i := range writes {
		switch c.random.IntN(3) {
		case 0:
			must(c.keys.Delete(c.ctx, []byte(key())))
		case 1:
			c.put(key(), fmt.Sprint(i), client.WithLease(c.lease))
		default:
			c.put(key(), fmt.Sprint(i))
		}
	}
	c.written.Store(uint64(c.put(key(), "")))
}

func (c *churning) scan(ctx context.Context) (pageReader, error) {
	return func(start []byte, at shard.Revision) ([]shard.Row, []byte, error) {
		if uint64(at) < c.written.Load() {
			return nil, nil, shard.ErrCompacted
		}
		if len(start) == 0 {
			c.begun++
		}
		if c.onPage != nil {
			defer c.onPage()
		}
		defer c.churn(6)
		return c.readPage(ctx, start, at, 4)
	}, nil
}

func (c *churning) watch(ctx context.Context, after shard.Revision, deliver func(events) error) error {
	return compacted{c.site, c.gapTo}.watch(ctx, after, deliver)
}

// lossy fails each fourth piece, in turn before and after it has taken effect.
type lossy struct {
	grpc.ClientConnInterface
	pieces int
}

func (l *lossy) Invoke(ctx context.Context, method string, q, r any, options ...grpc.CallOption) error {
	advance, _ := q.(*pb.AdvanceRequest)
	if advance.GetPiece() != nil {
		l.pieces++
		switch l.pieces % 8 {
		case 0:
			return errCrashed
		case 4:
			_ = l.ClientConnInterface.Invoke(ctx, method, q, r, options...)
			return errCrashed
		}
	}
	return l.ClientConnInterface.Invoke(ctx, method, q, r, options...)
}

func (s *site) lossyFrom(source Source) Config {
	cfg := s.from(source)
	cfg.Standby = NewCluster(s.name, &lossy{ClientConnInterface: s.conn}, s.keys, s.dialed, func() {})
	return cfg
}

// attempt runs one session until it fails or follows.
func (s *site) attempt(h *history) error {
	session, err := newSession(s.ctx, h, must(s.settled(s.ctx)))
	if err != nil {
		return err
	}
	return session.follow(s.ctx, func() bool { return true })
}

func (s *site) rowsBelow(end []byte, at shard.Revision) (all string) {
	s.check(s.cursorAt(nil, at).join(s.ctx, page{Span: shard.Span{End: end}}, func(_, row shard.Row) error {
		all += fmt.Sprintf("%q: %s\n", row.Key, describeRow(row))
		return nil
	}))
	return all
}

// finish repeats sessions until one follows, and checks the invariants after each. The source is the model.
func (s *site) finish(source *churning, process func() *history) {
	s.t.Helper()
	for range 100 {
		err := s.attempt(process())
		record := must(s.settled(s.ctx)).Record
		if record.State == pb.State_FOLLOWING {
			s.expectSame(source.site)
		} else if c := record.Copied; c != nil {
			at := shard.Revision(c.Revision)
			if got, want := s.rowsBelow(c.Cursor, at), source.rowsBelow(c.Cursor, at); got != want {
				s.t.Fatalf("%v: got\n%swant\n%s", c, got, want)
			}
			s.refuses(AcceptLoss(s.ctx, s.from(nil), 0, nil), "initial copy")
		}
		if err == nil {
			return
		}
		s.refuses(err, "crashed")
	}
	s.t.Fatal("the copy does not end")
}

func TestDifferencesOutlastHistoryAndFailures(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	for seed := range uint64(2) {
		a, b := newPair(t)
		source := newChurning(a, seed)
		cfg := b.lossyFrom(source)
		b.finish(source, func() *history { return newHistory(cfg, source) })
		if source.begun != 1 || must(b.listLeases(b.ctx))[uint64(source.lease)].GetTtlNanos() != int64(time.Hour) {
			t.Fatalf("seed %d: the first copy has begun %d times, or lacks the lease", seed, source.begun)
		}
		source.churn(churnKeys / 2)
		source.gapTo = shard.Revision(source.written.Load())
		h := newHistory(cfg, source)
		b.finish(source, func() *history { return h })
		if source.begun != 2 {
			t.Fatalf("seed %d: the difference has begun %d times", seed, source.begun-1)
		}
	}
}

func TestCopyBeginsAgainIfItsEventsAreGone(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	a, b := newPair(t)
	source := newChurning(a, 3)
	b.refuses(b.attempt(newHistory(b.lossyFrom(source), source)), "crashed")
	source.churn(churnKeys)
	source.gapTo = shard.Revision(source.written.Load())
	b.catchUp(source)
	b.expectSame(a)
}

// The attachment of the other process has discarded the pieces that the first one has staged.
func TestDifferenceBeginsAgainAfterAnotherProcess(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	a, b := newPair(t)
	b.catchUp(a)
	source := newChurning(a, 4)
	source.gapTo = shard.Revision(source.written.Load())
	h := newHistory(b.lossyFrom(source), source)
	b.refuses(b.attempt(h), "crashed")
	must(newSession(b.ctx, h, must(b.settled(b.ctx))))
	b.check(h.unfinished.flush(b.ctx))
	b.session(a)
	b.finish(source, func() *history { return h })
}

func TestCopyDoesNotResumeFromASourceThatWentBack(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	a, b := newPair(t)
	key := []byte("\x00deleted")
	a.put(string(key), "")
	goBack := a.copyStore()
	source := newChurning(a, 6)
	source.onPage = func() { must(a.keys.Delete(a.ctx, key)) }
	b.refuses(b.attempt(newHistory(b.lossyFrom(source), source)), "crashed")
	if row := must(b.first(b.ctx, key, positionOf(must(b.settled(b.ctx))))); bytes.Equal(row.Key[1:], key) {
		t.Fatal("the copy has not taken the delete")
	}
	goBack()
	b.refuses(b.attempt(newHistory(b.from(a), a)), "different keys at revision")
	b.session(compacted{a, a.put("later", "")}) // it records the new processes, and then dies
	b.refuses(b.attempt(newHistory(b.from(a), a)), "a key differed at revision")
}

func TestComparisonsOutlastHistory(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	a, b := newPair(t)
	source := newChurning(a, 7)
	a.put("last", "")
	b.catchUp(a)
	b.check(newHistory(b.from(source), source).compare(b.ctx, must(b.Status(b.ctx)), ""))

	b.run(a)
	source.onPage = func() { b.await(shard.Revision(source.written.Load())) }
	source.onPage()
	v, err := Verify(b.ctx, b.from(source))
	if err != nil || v.Differing != 0 || v.Keys < churnKeys/3 || v.Keys > churnKeys+1 {
		t.Fatalf("%+v, %v", v, err)
	}
}

// The shard skips a row if it has a later one of the key, so the standby never has the state in between.
func TestResumedCopyRecordsNoRevisionBelowItsRows(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	earlier, later := a.put("k", "1"), a.put("k", "2")
	s := b.session(a)
	copyAt := func(at shard.Revision) *difference {
		d := newDifference(s, &pb.Copied{Cursor: shard.UserKey([]byte("z")), Revision: uint64(at)})
		d.add(must(a.first(a.ctx, nil, at)))
		return d
	}
	b.check(copyAt(later).flush(b.ctx))
	b.check(copyAt(earlier).save(b.ctx))
	b.catchUp(a)
	b.expectSame(a)
}
