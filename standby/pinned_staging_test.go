package standby

import (
	"bytes"
	"context"
	"crypto/rand"
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// secrets makes keys and values that no compression hides in a store's files.
type secrets map[string]string // by their text: what they are

func (s secrets) make(what string) string {
	text := rand.Text()
	s[text] = what
	return text
}

func (s secrets) put(source *site, prefix, when string) shard.Revision {
	return source.put(prefix+s.make("a key "+when), s.make("a value "+when))
}

// smallPages is a source whose copy records its progress after each key.
type smallPages struct{ *site }

func (p smallPages) scan(ctx context.Context) (pageReader, error) {
	return func(start []byte, at shard.Revision) ([]shard.Row, []byte, error) {
		return p.readPage(ctx, start, at, 1)
	}, nil
}

// The standby's first node is outside the locality, and has a replica of the meta shard.
func TestNoPinnedKeyOrValueReachesAStoreOutside(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	a, b := newSite(t, clustertest.InRegions("eu")), newStandbyIn(t, "us", "eu", "eu", "eu")
	pinned := secrets{}
	a.pin("eu/", "region=eu")
	for range 4 {
		pinned.put(a, "eu/", "of the first copy")
	}

	// A process dies within the pinned prefix, and the next one resumes its copy.
	cfg, progress := b.from(smallPages{a}), 0
	cfg.Standby = b.spy(func(_ string, request any) error {
		if q, _ := request.(*pb.AdvanceRequest); q.GetPiece().GetCopied().GetKeys() > 0 {
			progress++
		}
		if progress > 2 {
			return errCrashed
		}
		return nil
	})
	b.refuses(b.attempt(newHistory(cfg, smallPages{a})), errCrashed.Error())
	if copied := must(b.Status(b.ctx)).Record.Copied; string(copied.GetCursor()) != "\x02eu/" {
		t.Errorf("the copy resumes at %v", copied)
	}
	b.catchUp(a)
	b.expectSame(a)

	// One piece has unpinned keys, and those of an old and a new pin.
	a.pin("new/", "region=eu")
	unpinned := rand.Text()
	a.put("m", unpinned)
	pinned.put(a, "new/", "under a new pin")
	pinned.put(a, "eu/", "of an event")
	b.catchUp(a)
	b.expectSame(a)

	// A process dies within a revision, and the source is lost.
	session := b.session(a)
	position := session.position()
	before := b.rows(position)
	var half piece
	for _, key := range []string{"a", "eu/" + pinned.make("a key that is not sealed")} {
		half.add(shard.Row{Key: shard.UserKey([]byte(key)), Value: []byte(key), Revision: position + 1,
			KeyMeta: shard.KeyMeta{CreateRevision: position + 1, Version: 1}})
	}
	b.check(session.write(b.ctx, half))
	a.running.Stop()
	b.check(AcceptLoss(b.ctx, b.from(a), 0, func(*pb.Status) error { return nil }))
	if after := b.rows(0); !slices.Equal(after, before) || must(b.count(b.ctx, 0)) != int64(len(before)) {
		t.Errorf("the promotion has turned %q into %q", before, after)
	}

	meta := must(b.nodes.ListShards(b.ctx, &kiloraftpb.ListShardsRequest{})).Shards[0].Descriptor_
	b.running.Stop()
	isOutside := func(r *kiloraftpb.Replica) bool { return r.Node == 1 }
	if !slices.ContainsFunc(meta.Replicas, isOutside) || !b.running.HasStored(0, []byte(unpinned)) {
		t.Fatalf("the node outside has staged nothing; the meta shard is %v", meta)
	}
	for text, what := range pinned {
		if b.running.HasStored(0, []byte(text)) {
			t.Errorf("the node outside has stored %s", what)
		}
	}
}

// The record has only the prefix of a pinned witness, and the first key there is an old one.
func TestAProcessComparesTheWholeOfAPinnedWitness(t *testing.T) {
	t.Parallel()
	a, b := newSite(t, clustertest.InRegions("eu")), newStandbyIn(t, "eu")
	a.pin("eu/", "region=eu")
	a.put("eu/first", "")
	written := a.put("eu/last", "")
	source := &askedFor{site: a}
	session := b.session(source)
	b.check(session.follow(b.ctx, func() bool { return session.position() >= written }))
	b.check(session.history.checkWitness(b.ctx, session.status()))
	if recorded := session.status().Record.Position.Witness; string(recorded) != "eu/" || source.key != "eu/last" {
		t.Errorf("the record has %q, and the source is asked for %q", recorded, source.key)
	}
}

// askedFor notes the last witness.
type askedFor struct {
	*site
	key string
}

func (s *askedFor) first(ctx context.Context, start []byte, at shard.Revision) (shard.Row, error) {
	s.key = string(start)
	return s.site.first(ctx, start, at)
}

func TestWaitsForTheDepositsOfAPinThatStandsIn(t *testing.T) {
	set := func(prefix string) *pins.Set {
		return must(pins.NewSet(&pins.Pin{Prefix: prefix, Locality: "region=eu"}))
	}
	for present, want := range map[string]string{"eu/a/": "eu/a/ ", "eu/": "eu/\x00 eu/a/ "} {
		var got bytes.Buffer
		for _, pin := range must((&sourcePins{wanted: set("eu/a/"), present: set(present)}).withDeposits()).All() {
			got.WriteString(pin.Prefix + " ")
		}
		if got.String() != want {
			t.Errorf("with a pin of %q the standby waits for %q", present, got.String())
		}
	}
}
