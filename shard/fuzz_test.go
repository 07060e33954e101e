package shard

import (
	"bytes"
	"errors"
	"maps"
	"strings"
	"testing"
	"unicode/utf8"
)

// Each decoder refuses malformed bytes with ErrMalformed. What it accepts decodes to the same
// value after it was encoded again.

func refused(t *testing.T, err error) bool {
	t.Helper()
	if err != nil && !errors.Is(err, ErrMalformed) {
		t.Fatalf("error %v does not wrap ErrMalformed", err)
	}
	return err != nil
}

func FuzzDecodeCommand(f *testing.F) {
	for _, s := range sampleCommands() {
		b := AppendCommand(nil, &s.c)
		f.Add(b)
		f.Add(b[:len(b)/2])
	}
	for _, c := range mergeCommands(f) {
		f.Add(AppendCommand(nil, &c))
	}
	for _, c := range append(append(standbyCommands(), addCommands()...), reserveCommands()...) {
		f.Add(AppendCommand(nil, &c))
	}
	f.Add(AppendCommand(nil, sampleLeaseCommand(KindFindLeased)))
	f.Add([]byte{})
	f.Add(bytes.Repeat([]byte{0xff}, 40))
	f.Fuzz(func(t *testing.T, b []byte) {
		var c, again Command
		if refused(t, DecodeCommand(b, &c)) {
			return
		}
		_ = c.Check()
		if err := DecodeCommand(AppendCommand(nil, &c), &again); err != nil || !sameCommand(&c, &again) {
			t.Fatalf("%+v became %+v, %v", c, again, err)
		}
	})
}

func FuzzDecodePart(f *testing.F) {
	for _, s := range sampleCommands() {
		f.Add(AppendPart(nil, &Part{Prepare: s.c, Last: 300, Held: true}))
	}
	f.Add(AppendPart(nil, sampleSweep()))
	f.Fuzz(func(t *testing.T, b []byte) {
		p, err := DecodePart(b)
		if refused(t, err) {
			return
		}
		again, err := DecodePart(AppendPart(nil, p))
		if err != nil || !sameCommand(&again.Prepare, &p.Prepare) || again.Last != p.Last || again.Held != p.Held || !bytes.Equal(again.Cursor, p.Cursor) {
			t.Fatalf("%+v became %+v, %v", p, again, err)
		}
	})
}

func FuzzDecodeDecision(f *testing.F) {
	f.Add(AppendDecision(nil, &decisionWithFailedAdd))
	f.Add(AppendDecision(nil, &Decision{Attempt: AttemptID{Counter: 300, Node: 4, Incarnation: 5}, Revision: 300, Held: true, Parts: [][]byte{[]byte("\x02k"), []byte("\x02z")}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		d, err := DecodeDecision(b)
		if refused(t, err) {
			return
		}
		again, err := DecodeDecision(AppendDecision(nil, d))
		if err != nil || !bytes.Equal(AppendDecision(nil, again), AppendDecision(nil, d)) {
			t.Fatalf("%+v became %+v, %v", d, again, err)
		}
	})
}

func FuzzDecodeRequests(f *testing.F) {
	b := BeginRequests(nil)
	f.Add(b)
	for i, s := range sampleCommands() {
		b = AppendRequest(b, &Request{ID: uint64(i), Target: Target{1, 2, 3, 4}, Command: AppendCommand(nil, &s.c)})
		f.Add(b)
		f.Add(b[:len(b)-1])
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		again, n := BeginRequests(nil), 0
		err := DecodeRequests(b, func(q Request) { again = AppendRequest(again, &q); n++ })
		if refused(t, err) {
			return
		}
		twice, m := BeginRequests(nil), 0
		if err := DecodeRequests(again, func(q Request) { twice = AppendRequest(twice, &q); m++ }); err != nil || m != n || !bytes.Equal(again, twice) {
			t.Fatalf("%d requests became %d, %v", n, m, err)
		}
	})
}

func FuzzDecodeResponses(f *testing.F) {
	b := BeginResponses(nil, 77)
	f.Add(b)
	for i, s := range sampleErrors() {
		b = AppendResponse(b, &Response{ID: uint64(i), Err: s.err, Result: Result{Revision: 5, Found: true, Value: []byte("v"),
			Rows: []Row{{Key: []byte("\x02k"), Value: []byte("v"), Revision: 1}}, Resume: []byte("r"), Count: 3}})
		f.Add(b)
		f.Add(b[:len(b)-1])
	}
	// A row count that no page can have.
	f.Add([]byte{frameResponses, 77, 1, byte(codeOK), resultRows, 0, 0xff, 0xff, 0xff, 0x7f})
	f.Fuzz(func(t *testing.T, b []byte) {
		again, n := BeginResponses(nil, 77), 0
		newest, err := DecodeResponses(b, func(p Response) {
			if len(p.Result.Rows) > PageRowsMax {
				t.Fatalf("%d rows", len(p.Result.Rows))
			}
			again = AppendResponse(again, &p)
			n++
		})
		if refused(t, err) {
			return
		}
		if newest > MaxRevision {
			t.Fatalf("newest %d", newest)
		}
		twice, m := BeginResponses(nil, 77), 0
		if _, err := DecodeResponses(again, func(p Response) { twice = AppendResponse(twice, &p); m++ }); err != nil || m != n || !bytes.Equal(again, twice) {
			t.Fatalf("%d responses became %d, %v", n, m, err)
		}
	})
}

func FuzzDecodeServerHandshake(f *testing.F) {
	b := AppendServerHandshake(nil, ServerHandshake{Cluster: ClusterID{1}, Node: 2, Incarnation: 3})
	f.Add(b)
	f.Add(b[:len(b)-1])
	f.Fuzz(func(t *testing.T, b []byte) {
		g, err := DecodeServerHandshake(b)
		if refused(t, err) {
			return
		}
		if again, err := DecodeServerHandshake(AppendServerHandshake(nil, g)); err != nil || again != g {
			t.Fatalf("%+v became %+v, %v", g, again, err)
		}
	})
}

func FuzzDecodeClientHandshake(f *testing.F) {
	b := AppendClientHandshake(nil, ClientHandshake{Cluster: ClusterID{1}, Session: 3, Node: 2})
	f.Add(b)
	f.Add(b[:len(b)-1])
	f.Fuzz(func(t *testing.T, b []byte) {
		h, err := DecodeClientHandshake(b)
		if refused(t, err) {
			return
		}
		if again, err := DecodeClientHandshake(AppendClientHandshake(nil, h)); err != nil || again != h {
			t.Fatalf("%+v became %+v, %v", h, again, err)
		}
	})
}

func FuzzDecodeNotice(f *testing.F) {
	b := AppendNotice(nil, &Notice{Nodes: map[NodeID]string{1: "a:1", 2: "b:1", 300: "c:1"}, Leaving: true})
	f.Add(b)
	f.Add(b[:len(b)-1])
	f.Add(AppendNotice(nil, &Notice{}))
	f.Add([]byte{frameNotice, 2})
	f.Add(AppendNotice(nil, &Notice{Unreachable: []NodeID{2, 300}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		n, err := DecodeNotice(b)
		if refused(t, err) {
			return
		}
		if again, err := DecodeNotice(AppendNotice(nil, &n)); err != nil || again.Leaving != n.Leaving || !maps.Equal(again.Nodes, n.Nodes) {
			t.Fatalf("%+v became %+v, %v", n, again, err)
		}
	})
}

func FuzzDecodeDescriptor(f *testing.F) {
	d := sampleDescriptor()
	b := AppendDescriptor(nil, &d)
	f.Add(b)
	f.Add(b[:len(b)-1])
	f.Fuzz(func(t *testing.T, b []byte) {
		d, err := DecodeDescriptor(b)
		if refused(t, err) {
			return
		}
		if again, err := DecodeDescriptor(AppendDescriptor(nil, &d)); err != nil || !sameDescriptor(&d, &again) {
			t.Fatalf("%+v became %+v, %v", d, again, err)
		}
	})
}

func FuzzDecodeMembershipChange(f *testing.F) {
	m := MembershipChange{Shard: 42, Epoch: Epoch{3, 500}, Changes: []Change{{Kind: Promote, Replica: 300}, {Kind: Demote, Replica: 1}}}
	b := AppendMembershipChange(nil, &m)
	f.Add(b)
	f.Add(b[:len(b)-1])
	f.Add([]byte{membershipFormat, 1, 1, 1, 0xff, 0x7f})
	d := sampleDescriptor()
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := DecodeMembershipChange(b)
		if refused(t, err) {
			return
		}
		again := AppendMembershipChange(nil, &m)
		if m2, err := DecodeMembershipChange(again); err != nil || !bytes.Equal(AppendMembershipChange(nil, &m2), again) {
			t.Fatalf("%+v became %+v, %v", m, m2, err)
		}
		// Every descriptor that a change returns can be encoded and decoded.
		m.Shard, m.Epoch = d.ID, d.Epoch
		if next, err := m.Apply(&d); err == nil {
			if _, err := DecodeDescriptor(AppendDescriptor(nil, &next)); err != nil {
				t.Fatalf("%+v made %+v: %v", m, next, err)
			}
		}
	})
}

func FuzzDecodeError(f *testing.F) {
	for _, s := range sampleErrors() {
		b := AppendError(nil, s.err)
		f.Add(b)
		f.Add(b[:len(b)-1])
	}
	f.Add([]byte{200})
	f.Fuzz(func(t *testing.T, b []byte) {
		sent, err := DecodeError(b)
		if refused(t, err) {
			return
		}
		if again, err := DecodeError(AppendError(nil, sent)); err != nil || !sameError(again, sent) {
			t.Fatalf("%v became %v, %v", sent, again, err)
		}
	})
}

func FuzzParseUserKey(f *testing.F) {
	for _, s := range []string{"", "plain", `a\\b`, `\x00\xff`, `\x0`, `\`, `\xzz`, `\x+1`, "é", "\x00"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		key, err := ParseUserKey(s)
		if err != nil {
			if _, ok := errors.AsType[*InvalidError](err); !ok {
				t.Fatalf("%q: %v is not an InvalidError", s, err)
			}
			return
		}
		again, err := ParseUserKey(FormatUserKey(key))
		if err != nil || !bytes.Equal(again, key) {
			t.Fatalf("%q is %x, printed %q, read back %x, %v", s, key, FormatUserKey(key), again, err)
		}
	})
}

// Whatever a key contains, its text can be read, and typed back.
func FuzzFormatUserKey(f *testing.F) {
	for _, s := range []string{"", "größe", "用户/1", "a\\x00", "\x00\xff", "é\xc3", "\ufffd", "\u202egnp.txt", "a\u200bb", "\u3164", "❤\ufe0f", "\x1b[2J", "a\u00a0b"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, key []byte) {
		text := FormatUserKey(key)
		for _, r := range text {
			if !isVisible(r) {
				t.Fatalf("%x is formatted as %q, with the invisible %U", key, text, r)
			}
		}
		if again, err := ParseUserKey(text); err != nil || !bytes.Equal(again, key) || !utf8.ValidString(text) {
			t.Fatalf("%x is formatted as %q and parsed as %x, %v", key, text, again, err)
		}
		if start := AbbreviateUserKey(key, 5); start != text && !strings.HasPrefix(text, strings.TrimSuffix(start, "…")) {
			t.Fatalf("%q is abbreviated as %q", text, start)
		}
	})
}

func FuzzParseClusterID(f *testing.F) {
	f.Add(ClusterID{1, 2, 3}.String())
	f.Add("00010203-0405-0607-0809-0a0b0c0d0e0g")
	f.Add("")
	f.Fuzz(func(t *testing.T, s string) {
		id, err := ParseClusterID(s)
		if err != nil {
			return
		}
		if again, err := ParseClusterID(id.String()); err != nil || again != id {
			t.Fatalf("%q: %v became %v, %v", s, id, again, err)
		}
	})
}
