package catalog

import (
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/meta"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var sampleHome = meta.Home{Nodes: []shard.NodeID{2, 300}, Policy: "region=eu region=us", Rank: 1}

func TestFormatOfHome(t *testing.T) {
	s := goldentest.NewSamples(t, "v8_home", *update)
	s.Bytes("key", homeKey())
	for _, home := range []meta.Home{sampleHome, {}} {
		if got, err := decodeHome(s.Bytes("a home", encodeHome(home))); !got.Equal(home) || err != nil {
			t.Errorf("%+v is decoded as %+v, %v", home, got, err)
		}
	}
	s.Check()
}

func TestALateWriteDoesNotReplaceTheHome(t *testing.T) {
	h := newFixture(t)
	for _, next := range []meta.Home{sampleHome, {Nodes: []shard.NodeID{1}, Policy: meta.LeadersAuto}} {
		got, err := await(h, func(done func(meta.Home, error)) { h.ReplaceHome(meta.Home{}, next, done) })
		if !got.Equal(sampleHome) || err != nil {
			t.Errorf("after writing %+v: %+v, %v", next, got, err)
		}
	}
}

func TestLeadersSettingKeepsItsText(t *testing.T) {
	long := strings.TrimSpace(strings.Repeat("region=eu,zone=a ", 60))
	for text, want := range map[string]string{" Any\r": "any", "zone=a \t zone=b": "zone=a zone=b", long: long} {
		h := newFixture(t)
		if v, err := h.set(PlacementLeaders, text); v.Canonical() != want || err != nil {
			t.Errorf("%q is set as %q, %v", text, v.Canonical(), err)
		}
		if !slices.ContainsFunc(mustList(h, h.ListSettings), func(v SettingValue) bool { return v.Text == want }) {
			t.Errorf("%q is not listed", want)
		}
	}
}

func FuzzDecodeHome(f *testing.F) {
	f.Add(encodeHome(sampleHome))
	f.Fuzz(func(t *testing.T, b []byte) {
		home, err := decodeHome(b)
		if again, againErr := decodeHome(encodeHome(home)); err == nil && (!again.Equal(home) || againErr != nil) {
			t.Fatalf("%+v is decoded as %+v, %v", home, again, againErr)
		}
	})
}
