package storage

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func sampleCollected() *Collected {
	return &Collected{UnknownUpTo: 300, ranges: []collectedRange{{userKey("a"), userKey("a"), 301}, {userKey("b"), userKey("bz"), 400}}}
}

func TestFormatOfCollected(t *testing.T) {
	s := goldentest.NewSamples(t, "v3_collected", *update)
	s.Bytes("key", recordKey(5, collectedRecord))
	want := appendCollected(nil, sampleCollected())
	if got, err := decodeCollected(s.Bytes("summary", want)); err != nil || !bytes.Equal(appendCollected(nil, got), want) {
		t.Errorf("decoded %+v, %v", got, err)
	}
	s.Check()
}

func FuzzDecodeCollected(f *testing.F) {
	f.Add(appendCollected(nil, sampleCollected()))
	f.Fuzz(func(t *testing.T, b []byte) {
		if c, err := decodeCollected(b); err == nil {
			c.Add(&Garbage{})
			if _, err := decodeCollected(appendCollected(nil, c)); err != nil {
				t.Error(err)
			}
		}
	})
}

// Random puts and deletes are collected in small parts. A history that is said to be whole must have every event.
func TestHasHistoryNeverHidesAnEvent(t *testing.T) {
	const revisions = 3000
	e, random, summary := open(t, Config{}), rand.New(rand.NewPCG(1, 2)), &Collected{}
	randomKey := func() []byte {
		return userKey(fmt.Sprintf("%02d/%s%02d", random.IntN(30), strings.Repeat("x", random.IntN(2)*collectedKeyBytesMax), random.IntN(30)))
	}
	var events []shard.EventPosition
	commit(t, e, func(b *Batch) {
		for r := range shard.Revision(revisions) {
			events = append(events, shard.EventPosition{Revision: r + 1, Key: randomKey()})
			h := VersionHeader{Tombstone: true, KeyMeta: shard.KeyMeta{Version: 1}}
			if random.IntN(3) == 0 {
				h.Tombstone, h.CreateRevision = false, r+1
			}
			b.PutVersion(events[r].Key, r+1, h, nil)
		}
	})
	for _, threshold := range []shard.Revision{revisions / 2, revisions} {
		for span := shard.UserSpan(); span.Start != nil; {
			v := e.NewView()
			g, err := v.Garbage(GarbageOptions{Span: span, GCThreshold: threshold, VisitsMax: 200, DeletesMax: 50})
			if _ = v.Close(); err != nil {
				t.Fatal(err)
			}
			summary.Add(&g)
			commit(t, e, func(b *Batch) { b.DeleteGarbage(&g) })
			span.Start = g.Resume
		}
	}
	if len(summary.ranges) != collectedRangesMax {
		t.Fatalf("the summary has %d ranges", len(summary.ranges))
	}
	v := e.NewView()
	defer v.Close()
	quiet, proven := 0, 0
	for range 2000 {
		key := randomKey()
		q := HistoryQuery{Span: shard.Span{Start: key, End: append(bytes.Clone(key), 0)}, Start: revisions - shard.Revision(random.IntN(300)), GCThreshold: revisions, Collected: summary}
		if random.IntN(2) == 0 {
			q.Span = shard.Span{Start: key[:3], End: append(bytes.Clone(key[:3]), 0xff)}
		}
		whole, err := v.HasHistory(q)
		if err != nil {
			t.Fatal(err)
		}
		changed := false
		for _, p := range events[q.Start-1:] {
			if q.Span.Contains(p.Key) {
				changed = true
				if _, _, stored, _, _ := v.VersionAt(p.Key, p.Revision); whole && stored != p.Revision {
					t.Fatalf("%q from %d is whole without the event at %d", q.Span, q.Start, p.Revision)
				}
			}
		}
		if !changed {
			if quiet++; whole {
				proven++
			}
		}
	}
	if proven < quiet/2 || quiet < 500 {
		t.Errorf("%d of %d quiet spans are proven so", proven, quiet)
	}
}

// A snapshot replaces the receiver's summary, also with none: the old one knows nothing of what the sender has collected.
func TestSnapshotsCarryTheSummaryOfCollectedTombstones(t *testing.T) {
	for _, ingest := range []bool{false, true} {
		source, target := open(t, Config{}), open(t, Config{})
		state := testState(5, userSpan("a", "c"))
		for _, want := range []*Collected{sampleCollected(), nil} {
			commit(t, source, func(b *Batch) {
				b.PutInitialReplica(1, state)
				b.PutCollected(5, want)
			})
			in, err := target.NewImport(5, 1)
			for _, chunk := range export(t, source, 5) {
				if err == nil {
					err = in.Add(chunk)
				}
			}
			if err == nil && ingest {
				err = in.Install(shard.Span{})
			} else if err == nil {
				commit(t, target, func(b *Batch) { err = in.StageInstall(b, shard.Span{}) })
			}
			if _ = in.Close(); err != nil {
				t.Fatal(err)
			}
			if got, err := target.Collected(5); err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
				t.Errorf("ingested %v: %v, %v; want %v", ingest, got, err, want)
			}
		}
	}
}
