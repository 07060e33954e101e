package transport

import (
	"bytes"
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var testVersions = finalizedAt(clusterversion.Newest)

// finalizedAt returns the versions of a node whose binary's newest version is active.
func finalizedAt(v clusterversion.Version) clusterversion.State {
	return clusterversion.State{Newest: v, Minimum: v, Active: v}
}

// unversioned returns a request or reply, which ends with the given versions, as a node at version 1 sends it.
func unversioned(frame []byte, v clusterversion.State) []byte {
	frame = bytes.TrimSuffix(bytes.Clone(frame), appendVersions(nil, v, nil))
	frame[1] = unversionedFormat
	return frame
}

func testHandshake() handshakeRequest {
	return handshakeRequest{Cluster: testCluster, Node: 7, Incarnation: 300, Process: 1 << 60, Target: 1, Address: "host:7400",
		Versions: testVersions}
}

func TestHandshakeRoundTrip(t *testing.T) {
	h := testHandshake()
	if got, err := decodeHandshakeRequest(appendHandshakeRequest(nil, &h)); err != nil || got != h {
		t.Errorf("%+v, %v", got, err)
	}
	g := handshakeReply{Cluster: testCluster, Node: 1, Incarnation: 2, Process: 3, Versions: testVersions}
	if got, err := decodeHandshakeReply(appendHandshakeReply(nil, &g)); err != nil || got != g {
		t.Errorf("%+v, %v", got, err)
	}
	r := refuse(CopiedStore, "%s", strings.Repeat("x", refusalTextBytesMax+1))
	_, err := decodeHandshakeReply(appendRefusal(nil, r))
	if got, ok := errors.AsType[*RefusedError](err); !ok || got.Reason != CopiedStore || len(got.Text) != refusalTextBytesMax {
		t.Errorf("%v", err)
	}
	if chunks, bytes, err := decodeSnapshotEnd(appendSnapshotEnd(nil, 3, 1<<40)); err != nil || chunks != 3 || bytes != 1<<40 {
		t.Errorf("%d, %d, %v", chunks, bytes, err)
	}
	if n := len(appendHandshakeRequest(nil, &handshakeRequest{Address: strings.Repeat("x", addressBytesMax)})); n > handshakeBytesMax {
		t.Errorf("the largest handshake has %d bytes", n)
	}
	if n := len(appendRefusal(nil, r)); n > handshakeBytesMax {
		t.Errorf("the largest refusal has %d bytes", n)
	}
}

// Truncated frames are refused, and so are longer ones of a format that cannot be extended.
func TestHandshakeCutShort(t *testing.T) {
	h := testHandshake()
	for what, c := range map[string]struct {
		frame  []byte
		decode func([]byte) error
	}{
		"client":     {appendHandshakeRequest(nil, &h), func(b []byte) error { _, err := decodeHandshakeRequest(b); return err }},
		"old client": {unversioned(appendHandshakeRequest(nil, &h), h.Versions), goldentest.ErrorOf(decodeHandshakeRequest)},
		"server":     {appendHandshakeReply(nil, &handshakeReply{}), func(b []byte) error { _, err := decodeHandshakeReply(b); return err }},
		"refusal":    {appendRefusal(nil, refuse(WrongNode, "text")), func(b []byte) error { _, err := decodeHandshakeReply(b); return err }},
		"end":        {appendSnapshotEnd(nil, 3, 4), func(b []byte) error { _, _, err := decodeSnapshotEnd(b); return err }},
	} {
		for n := range len(c.frame) {
			if err := c.decode(c.frame[:n]); !errors.Is(err, shard.ErrMalformed) {
				t.Errorf("%s of %d bytes: %v", what, n, err)
			}
		}
		if c.frame[1] == handshakeFormat {
			continue
		}
		if err := c.decode(append(c.frame, 0)); !errors.Is(err, shard.ErrMalformed) {
			t.Errorf("%s with a byte too many: %v", what, err)
		}
	}
	long := testHandshake()
	long.Address = strings.Repeat("x", addressBytesMax+1)
	if _, err := decodeHandshakeRequest(appendHandshakeRequest(nil, &long)); !errors.Is(err, shard.ErrMalformed) {
		t.Errorf("a long address: %v", err)
	}
}

// The decoders refuse a frame, or it keeps its meaning when it is encoded again.
func FuzzHandshake(f *testing.F) {
	h := testHandshake()
	f.Add(appendHandshakeRequest(nil, &h))
	f.Add(unversioned(appendHandshakeRequest(nil, &h), h.Versions))
	f.Add(appendHandshakeReply(nil, &handshakeReply{Node: 1}))
	f.Add(appendRefusal(nil, refuse(WrongCluster, "no")))
	h.Past = &past{position: 9, lineage: storage.Lineage{{Incarnation: 2}}}
	f.Add(appendHandshakeRequest(nil, &h))
	f.Add(appendSnapshotEnd(nil, 1, 1))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		check := func(err error) {
			if err != nil && !errors.Is(err, shard.ErrMalformed) {
				t.Fatalf("an error outside the closed set: %v", err)
			}
		}
		h, err := decodeHandshakeRequest(b)
		check(err)
		if err == nil {
			if again, err := decodeHandshakeRequest(appendHandshakeRequest(nil, &h)); err != nil || !reflect.DeepEqual(again, h) {
				t.Fatalf("%+v became %+v, %v", h, again, err)
			}
		}
		g, err := decodeHandshakeReply(b)
		var refused *RefusedError
		if errors.As(err, &refused) {
			_, err := decodeHandshakeReply(appendRefusal(nil, refused))
			if !reflect.DeepEqual(err, refused) {
				t.Fatalf("%v became %v", refused, err)
			}
		} else {
			check(err)
			if err == nil {
				if again, err := decodeHandshakeReply(appendHandshakeReply(nil, &g)); err != nil || !reflect.DeepEqual(again, g) {
					t.Fatalf("%+v became %+v, %v", g, again, err)
				}
			}
		}
		chunks, bytes, err := decodeSnapshotEnd(b)
		check(err)
		if err == nil {
			if c, n, err := decodeSnapshotEnd(appendSnapshotEnd(nil, chunks, bytes)); err != nil || c != chunks || n != bytes {
				t.Fatalf("%d, %d became %d, %d, %v", chunks, bytes, c, n, err)
			}
		}
		header, large, err := decodeSnapshotHeader(b)
		check(err)
		if err == nil {
			again, twice, err := decodeSnapshotHeader(appendSnapshotHeader(nil, header, large))
			if err != nil || twice != large || string(again) != string(header) {
				t.Fatalf("%x, %v became %x, %v, %v", header, large, again, twice, err)
			}
		}
	})
}

func TestIdentities(t *testing.T) {
	s := peerIdentities{self: handshakeReply{Cluster: testCluster, Node: 1, Incarnation: 5, Process: 50}}
	steps := []struct {
		what  string
		spoil func(*handshakeRequest)
		want  Reason // 0: accepted
	}{
		{"another cluster", func(h *handshakeRequest) { h.Cluster = shard.ClusterID{9} }, WrongCluster},
		{"another target", func(h *handshakeRequest) { h.Target = 2 }, WrongNode},
		{"own ID", func(h *handshakeRequest) { h.Node = 1 }, OwnNode},
		{"no ID", func(h *handshakeRequest) { h.Node = 0 }, OwnNode},
		{"a node", func(h *handshakeRequest) {}, 0},
		{"again", func(h *handshakeRequest) {}, 0},
		{"a second process", func(h *handshakeRequest) { h.Process++ }, CopiedStore},
		{"an earlier one", func(h *handshakeRequest) { h.Incarnation-- }, StaleIncarnation},
		{"started again", func(h *handshakeRequest) { h.Incarnation++; h.Process = 7 }, 0},
		{"the one before", func(h *handshakeRequest) {}, StaleIncarnation},
		{"the same once more", func(h *handshakeRequest) { h.Incarnation++; h.Process = 7 }, 0},
		{"another node", func(h *handshakeRequest) { h.Node = 8; h.Incarnation = 0 }, 0},
	}
	for _, step := range steps {
		h := testHandshake()
		step.spoil(&h)
		_, refused := s.checkClient(&h, testVersions)
		if got := reasonOrZero(refused); got != step.want {
			t.Errorf("%s: %v, want %v", step.what, refused, step.want)
		}
	}
	// Servers are checked against the same identities.
	for _, step := range []struct {
		g    handshakeReply
		want Reason
	}{
		{handshakeReply{Cluster: testCluster, Node: 7, Incarnation: 301, Process: 7}, 0},
		{handshakeReply{Cluster: testCluster, Node: 7, Incarnation: 300, Process: 1 << 60}, StaleIncarnation},
		{handshakeReply{Cluster: testCluster, Node: 7, Incarnation: 301, Process: 8}, CopiedStore},
		{handshakeReply{Cluster: testCluster, Node: 8, Incarnation: 301, Process: 7}, WrongNode},
		{handshakeReply{Cluster: shard.ClusterID{9}, Node: 7, Incarnation: 301, Process: 7}, WrongCluster},
	} {
		if got := reasonOrZero(s.checkServer(7, &step.g)); got != step.want {
			t.Errorf("%+v: %v, want %v", step.g, got, step.want)
		}
	}
	if !s.isNewest(7, 301) || s.isNewest(7, 300) || !s.isNewest(99, 1) {
		t.Error("current disagrees")
	}
	for reason := WrongCluster; reason <= TooManyNodes; reason++ {
		if strings.HasPrefix(reason.String(), "reason") {
			t.Errorf("reason %d has no name", reason)
		}
	}
}

// The number of remembered nodes is bounded.
func TestIdentitiesBound(t *testing.T) {
	s := peerIdentities{self: handshakeReply{Cluster: testCluster, Node: 1}}
	h := testHandshake()
	for i := range identitiesMax {
		h.Node = shard.NodeID(i + 2)
		if _, refused := s.checkClient(&h, testVersions); refused != nil {
			t.Fatal(refused)
		}
	}
	h.Node = identitiesMax + 2
	if _, refused := s.checkClient(&h, testVersions); reasonOrZero(refused) != TooManyNodes {
		t.Errorf("%v", refused)
	}
	h.Node = 2
	if _, refused := s.checkClient(&h, testVersions); refused != nil {
		t.Errorf("a known node: %v", refused)
	}
}

func reasonOrZero(r *RefusedError) Reason {
	if r == nil {
		return 0
	}
	return r.Reason
}
