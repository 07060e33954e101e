package clusterconfig

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/access/limits"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
)

// awkward has texts that mean something to YAML, to JSON or to the syntax of keys.
var awkward = []string{"<<", "null", "~", "010", "1e3", "true", "no", " ", "'", `"`, `\`, `\xe9`, "é", "😀", "#", ": ", "- ",
	"*a", "&a", "!a", "[", "{", "%", "@", "|", ",", "=", "---", "\n", "\r", "\t", "\x00", "\u0085", "\u00a0", "\u2028", "\ufeff",
	"2001-01-01", "x-", "a", strings.Repeat("long ", 15)}

func TestAnExportHasNoDifference(t *testing.T) {
	join := func(parts []string) string { return strings.Join(parts, "") }
	names := rapid.Map(rapid.SliceOfN(rapid.SampledFrom(awkward), 1, 3), join)
	anyBytes := rapid.Map(rapid.SliceOfN(rapid.Byte(), 1, 4), func(b []byte) string { return string(b) })
	keys := rapid.Map(rapid.SliceOfN(rapid.OneOf(rapid.SampledFrom(awkward), anyBytes, rapid.Just("\xff")), 1, 3), join)
	rapid.Check(t, func(t *rapid.T) {
		s := newState()
		for _, name := range rapid.SliceOfNDistinct(names, 1, 4, rapid.ID).Draw(t, "names") {
			key := keys.Draw(t, "key")
			must(t, s.Policy.AddRole(name), s.Policy.AddUser(name, nil, true), s.Policy.GrantRole(name, name))
			for _, end := range []string{"", "\x00", key + "\xff", string(limits.Target{Prefix: key}.Span().End[1:])} {
				must(t, s.Policy.GrantPermission(name, auth.Permission{Access: auth.Read, Key: []byte(key), RangeEnd: []byte(end)}))
			}
			size := rapid.Uint64Range(0, limits.QuotaMax).Draw(t, "bytes")
			pin := &pins.Pin{Prefix: keys.Draw(t, "pin"), Locality: "region=eu", LeaderLocality: "zone=a", AcceptLowerTolerance: true}
			if rapid.Bool().Draw(t, "by nodes") {
				pin = &pins.Pin{Prefix: pin.Prefix, Nodes: []shard.NodeID{1, 2, 10}, Leader: 10}
			}
			must(t, s.setLimit(limits.Limit{Target: limits.Target{Prefix: key}, Keys: limits.QuotaMax, Bytes: size}),
				s.setLimit(limits.Limit{Target: limits.Target{User: name}, Rate: 1}), s.serve(&pb.SetPinRequest{Pin: pin.Proto()}))
			s.keep(keys.Draw(t, "boundary"))
		}
		for _, setting := range s.Settings {
			setting.Set = rapid.Bool().Draw(t, "set")
		}
		for _, text := range []string{s.yaml(t), jsonOf(t, s)} {
			t.Log(text)
			plan, err := planOf(s, text, Options{Prune: true})
			if must(t, err); plan.text() != "" {
				t.Fatalf("the export differs from its cluster:\n%s", plan.text())
			}
			if copied := stateOf(t, text); copied.yaml(t) != s.yaml(t) || !slices.Equal(copied.Boundaries, s.Boundaries) {
				t.Fatalf("a new cluster gets\n%s", copied.yaml(t))
			}
		}
	})
}

func TestExport(t *testing.T) {
	s := stateOf(t, sample)
	s.Policy.User("alice").PasswordHash = []byte("$2a$10$hash")
	must(t, s.Policy.AddRole(auth.Root)) // as the users of etcd do
	if got := s.yaml(t); got != sampleExport {
		t.Errorf("got\n%s\nwant\n%s", got, sampleExport)
	}
	const empty = "settings: {}\nroles: {}\nusers: {}\nlimits: []\npins: []\nboundaries: []\n"
	if got := newState().yaml(t); got != empty {
		t.Errorf("a new cluster has\n%s", got)
	}
}

func TestTheSettingsOfAMemberAreNoDrift(t *testing.T) {
	s := newState()
	compaction := s.setting("etcd.compaction")
	compaction.Value, compaction.MemberValue, compaction.Set = "off", "off", true
	if plan, err := planOf(s, "{}", Options{Prune: true}); err != nil || plan.text() != "" || len(Export(s).Settings) > 0 {
		t.Fatalf("%v, %+v", err, plan)
	}
	s.apply(t, "settings: {etcd.compaction: 8h}", Options{})
	plan, err := planOf(s, "{}", Options{Prune: true})
	if must(t, err); plan.text() != "- setting etcd.compaction: 8h -> off (default)\n" {
		t.Error(plan.text())
	}
}

func TestKeptBoundaries(t *testing.T) {
	users := shard.UserSpan()
	info := func(start, end []byte, mergeable bool) *pb.ShardInfo {
		return &pb.ShardInfo{Descriptor_: &pb.Descriptor{Start: start, End: end, Mergeable: mergeable}, Replicas: []*pb.ReplicaInfo{{}}}
	}
	a, b := shard.UserKey([]byte("a")), shard.UserKey([]byte("b"))
	meta := info(shard.SystemSpan().Start, shard.SystemSpan().End, false)
	first, second, last := info(users.Start, a, false), info(a, b, true), info(b, users.End, false)
	if keys, err := KeptBoundaries([]*pb.ShardInfo{meta, first, second, last}); err != nil || !slices.Equal(keys, []string{"b"}) {
		t.Errorf("%q, %v", keys, err)
	}
	for name, shards := range map[string][]*pb.ShardInfo{
		"a gap": {meta, first, last}, "no end": {meta, first, second}, "none": nil,
		"no report": {meta, first, {Descriptor_: &pb.Descriptor{Start: a, End: b}}, last},
	} {
		if keys, err := KeptBoundaries(shards); !errors.Is(err, ErrShardsUnknown) {
			t.Errorf("%s: %q, %v", name, keys, err)
		}
	}
}
