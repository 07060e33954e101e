package bulkload

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
)

func keysOf(text string) [][]byte { return bytes.Fields([]byte(text)) }

// spansAt returns spans of equal size that cover all keys.
func spansAt(borders [][]byte, size int64) (spans []Span) {
	bounds := slices.Concat([][]byte{nil}, borders, [][]byte{nil})
	for i := range len(bounds) - 1 {
		spans = append(spans, Span{Start: bounds[i], End: bounds[i+1], Bytes: size})
	}
	return spans
}

func TestSplitKeys(t *testing.T) {
	spans := spansAt(keysOf("b c d e f"), 10)
	for _, c := range []struct {
		borders    string
		shardBytes int64
		want       string
	}{
		{"", 0, ""},
		{"x a a", 0, "a x"},
		{"", 60, ""},
		{"", 20, "c e"},
		{"", 5, "b c d e f"},
		{"b", 20, "b d f"},
		{"bb", 20, "bb d f"},
		{"cc", 20, "c cc e"},
		{strings.Repeat("k", client.KeyBytesMax), 0, ""},
	} {
		got := splitKeys(append(keysOf(c.borders), nil), spans, c.shardBytes)
		if !slices.EqualFunc(got, keysOf(c.want), bytes.Equal) {
			t.Errorf("borders %.20q, shards of %d bytes: %q, want %q", c.borders, c.shardBytes, got, c.want)
		}
	}
}

func TestSplitKeysAreNoStoredKeys(t *testing.T) {
	spans := spansAt(keysOf("u/3secret u/71secret u/72secret v/secret"), 10)
	for borders, want := range map[string]string{"": "u/3 u/7 u/72 v", "u/5x": "u/3 u/5x u/7 u/72 v"} {
		if got := splitKeys(keysOf(borders), spans, 10); !slices.EqualFunc(got, keysOf(want), bytes.Equal) {
			t.Errorf("borders %q: %q, want %q", borders, got, want)
		}
	}
}

func TestSpansFrom(t *testing.T) {
	for key, want := range map[string]string{"": "-b b-d d- ", "b": "b-d d- ", "c": "c-d d- ", "z": "z- "} {
		got := ""
		for _, s := range spansFrom(spansAt(keysOf("b d"), 1), []byte(key)) {
			got += fmt.Sprintf("%s-%s ", s.Start, s.End)
		}
		if got != want {
			t.Errorf("from %q: %q, want %q", key, got, want)
		}
	}
}

func TestMarkPassesNoGap(t *testing.T) {
	l := newLedger(mark{next: []byte("a"), amount: amount{keys: 100}}, 2)
	chunks := map[string]*chunk{}
	for _, step := range []struct {
		add, acknowledge string // the chunk's next key; "m" and "end" end the two spans
		next             string
		keys             int64
	}{
		{"b", "", "a", 100},
		{"n", "n", "a", 100},
		{"c", "c", "a", 100},
		{"", "b", "c", 102}, // its span is still being read
		{"m", "m", "n", 104},
		{"end", "end", "n", 104},
	} {
		if step.add != "" {
			c, span := &chunk{amount: amount{keys: 1}, next: []byte(step.add), endsSpan: step.add == "m"}, 0
			if step.add == "end" {
				c.next, c.endsSpan = nil, true
			}
			if step.add == "n" || step.add == "end" {
				span = 1
			}
			chunks[step.add] = c
			l.add(span, c)
		}
		if step.acknowledge != "" {
			l.acknowledge(chunks[step.acknowledge], func(amount) {})
		}
		if m, _ := l.state(); string(m.next) != step.next || m.keys != step.keys {
			t.Fatalf("%+v: the mark is at %q with %d keys", step, m.next, m.keys)
		}
	}
	if _, written := l.state(); written.keys != 105 {
		t.Errorf("%d keys are written", written.keys)
	}
}

func TestSpaceWarning(t *testing.T) {
	for _, c := range []struct {
		available []uint64
		warns     bool
	}{{[]uint64{100}, false}, {[]uint64{99}, true}, {[]uint64{900, 900, 99}, true}, {[]uint64{75, 75, 75, 75}, false}} {
		nodes := []*pb.NodeInfo{{Live: false}}
		for _, bytes := range c.available {
			nodes = append(nodes, &pb.NodeInfo{Live: true, CapacityBytes: 1000, AvailableBytes: bytes})
		}
		if got := spaceWarning(nodes, 3, 100); (got != "") != c.warns {
			t.Errorf("100 bytes on %v: %q", c.available, got)
		}
	}
}

// Records in clusters have these numbers.
func TestPhasesKeepTheirNumbers(t *testing.T) {
	for i, p := range []Phase{Beginning, Splitting, Scattering, WritingKeys, WritingSettings, GrantingLeases, WritingUsers, Ending} {
		if int(p) != i+1 {
			t.Errorf("%v is %d", p, p)
		}
	}
}
