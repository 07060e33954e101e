package splitkey

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/kiloraft/kiloraft/shard"
)

// offer offers n requests with numbered keys.
func (s *Sampler) offer(n int) (sampled int) {
	for i := range n {
		if s.ShouldSample() {
			s.Add(binary.BigEndian.AppendUint32(nil, uint32(i)), nil)
			sampled++
		}
	}
	return sampled
}

// Each request is as likely to be in the sample as any other, however many there are.
func TestSampleIsUniform(t *testing.T) {
	const seeds, parts = 300, 10
	for _, n := range []int{1_000, 100_000} {
		var met [parts]int
		sampled := 0
		s := NewSampler(1)
		var spare []Access
		for range seeds {
			sampled += s.offer(n)
			sample := s.NextWindow(spare)
			if len(sample) != SampleSize {
				t.Fatalf("%d of %d are in the sample", len(sample), n)
			}
			for _, a := range sample {
				met[int(binary.BigEndian.Uint32(a.Start))*parts/n]++
			}
			spare = sample
		}
		const want = seeds * SampleSize / parts
		for i, got := range met {
			if got < want*93/100 || got > want*107/100 { // 4 standard deviations
				t.Errorf("of %d requests, part %d is met %d times, want about %d", n, i, got, want)
			}
		}
		// Requests that are sampled and replaced later cost time. Their number grows with the
		// logarithm of n alone.
		if most := SampleSize * 8; sampled/seeds > most {
			t.Errorf("of %d requests %d are sampled, want no more than %d", n, sampled/seeds, most)
		}
	}
}

func TestSampleOfFewRequestsHasAll(t *testing.T) {
	s := NewSampler(7)
	for _, n := range []int{0, 1, SampleSize} {
		s.offer(n)
		sample := s.NextWindow(nil)
		if len(sample) != n {
			t.Errorf("%d of %d", len(sample), n)
		}
		for i, a := range sample {
			if int(binary.BigEndian.Uint32(a.Start)) != i || !a.singleKey() {
				t.Errorf("%d: %+v", i, a)
			}
		}
	}
}

// A window's sample stays unchanged while later ones are filled, until its memory is given back.
func TestWindowsReuseMemory(t *testing.T) {
	s := NewSampler(3)
	s.offer(1000)
	first := s.NextWindow(nil)
	before := fmt.Sprint(first)
	s.offer(1000)
	s.NextWindow(nil)
	if fmt.Sprint(first) != before {
		t.Error("a complete window has changed")
	}
	s.NextWindow(first)
	s.offer(1)
	if third := s.NextWindow(nil); &third[0] != &first[0] {
		t.Error("a window's memory is not used again")
	}
	s.Add([]byte("a"), []byte("b"))
	s.NextWindow(s.NextWindow(nil))
	s.Add([]byte("c"), nil) // in the memory of a range
	if got := s.NextWindow(nil); len(got) != 1 || !got[0].singleKey() {
		t.Errorf("%+v", got)
	}
}

// A truncated key divides the load exactly, because the same keys are below it.
func TestTruncatedKeysDivideExactly(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		long := func(name string) []byte {
			return append(bytes.Repeat([]byte("k"), sampledKeyBytesMax-rapid.IntRange(0, 3).Draw(t, name+" shorter")), rapid.SliceOfN(rapid.ByteRange('j', 'l'), 0, 6).Draw(t, name)...)
		}
		a, at := long("a"), truncateKey(long("b"))
		if (bytes.Compare(a, at) < 0) != (bytes.Compare(truncateKey(a), at) < 0) {
			t.Fatalf("%q and %q", a, at)
		}
	})
	s := NewSampler(1)
	s.Add([]byte(strings.Repeat("k", 600)), []byte(strings.Repeat("k", 601)))
	if got := s.NextWindow(nil); !got[0].singleKey() || len(got[0].Start) != sampledKeyBytesMax {
		t.Errorf("%d bytes, alone %v", len(got[0].Start), got[0].singleKey())
	}
}

func TestAccessedKeys(t *testing.T) {
	scan := func(start, end string) shard.Command {
		return shard.Command{Kind: shard.KindScan, Start: []byte(start), End: []byte(end)}
	}
	batch := shard.Command{Kind: shard.KindBatch, Compares: []shard.Compare{{Kind: shard.CompareAbsent, Key: []byte("\x02m")}},
		Then: []shard.BatchOp{{Kind: shard.KindPut, Key: []byte("\x02k")}}, Else: []shard.BatchOp{{Kind: shard.KindDelete, Key: []byte("\x02p")}}}
	single := shard.Command{Kind: shard.KindBatch, Compares: batch.Compares, Then: []shard.BatchOp{{Kind: shard.KindPut, Key: []byte("\x02m")}}}
	share, ranges := batch, batch
	share.Kind = shard.KindPrepare
	ranges.Then = []shard.BatchOp{{Kind: shard.KindDeleteRange, Key: []byte("\x02c"), End: []byte("\x02x")}}
	reverse, deletes := scan("\x02b", "\x02x"), scan("\x02b", "\x02x")
	reverse.Reverse = true
	deletes.Kind = shard.KindDeleteRange
	for _, c := range []struct {
		name       string
		command    shard.Command
		resume     string
		start, end string
	}{
		{"put", shard.Command{Kind: shard.KindPut, Key: []byte("\x02k"), Value: []byte("v")}, "", "\x02k", ""},
		{"get", shard.Command{Kind: shard.KindGet, Key: []byte("\x02k")}, "", "\x02k", ""},
		{"batch", batch, "", "\x02k", "\x02p\x00"},
		{"share of a batch", share, "", "\x02k", "\x02p\x00"},
		{"batch with a range", ranges, "", "\x02c", "\x02x"},
		{"batch of one key", single, "", "\x02m", ""},
		{"scan", scan("\x02b", "\x02x"), "", "\x02b", "\x02x"},
		{"page", scan("\x02b", "\x02x"), "\x02d", "\x02b", "\x02d"},
		{"reverse", reverse, "", "\x02b", "\x02x"},
		{"page in reverse", reverse, "\x02d", "\x02d", "\x02x"},
		{"delete-range", deletes, "", "\x02b", "\x02x"},
	} {
		var resume []byte
		if c.resume != "" {
			resume = []byte(c.resume)
		}
		if start, end := AccessedKeys(&c.command, resume); string(start) != c.start || string(end) != c.end {
			t.Errorf("%s: %q to %q, want %q to %q", c.name, start, end, c.start, c.end)
		}
	}
}

// BenchmarkSample measures a request that is sampled.
func BenchmarkSample(b *testing.B) {
	s := NewSampler(1)
	key := []byte("\x02k234567890123456789012345678901")
	b.ReportAllocs()
	for b.Loop() {
		s.Add(key, nil)
	}
}
