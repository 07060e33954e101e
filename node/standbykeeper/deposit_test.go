package standbykeeper

import (
	"fmt"
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func divideKeys(t *testing.T, all []*pins.Pin, keys ...string) (storedPiece, []shard.Command) {
	set, err := pins.NewSet(all...)
	if err != nil {
		t.Fatal(err)
	}
	var rows shard.RestoreRows
	for _, key := range keys {
		rows = rows.Append([]byte(key), []byte("v"), 8, shard.KeyMeta{CreateRevision: 8, Version: 1})
	}
	return Staging{Pins: set, Nonce: [16]byte{1, 2}}.divide(rows, 7)
}

func keysOf(rows shard.RestoreRows) (keys []string) {
	for row := range rows.All() {
		keys = append(keys, string(row.Key[1:]))
	}
	return keys
}

func TestEachBoundPinHasItsOwnDeposit(t *testing.T) {
	nodes := []shard.NodeID{1}
	piece, deposits := divideKeys(t, []*pins.Pin{
		{Prefix: "e", Locality: "region=eu"}, {Prefix: "e\x00", Locality: "region=us"},
		{Prefix: "eh", Nodes: nodes}, {Prefix: "n", Nodes: nodes},
	}, "a", "e", "e\x00k", "ehk", "ez", "nk")
	got := []string{fmt.Sprintf("meta: %q", keysOf(piece.rows))}
	for _, c := range deposits {
		got = append(got, fmt.Sprintf("%q: %q", c.Key[1:len(c.Key)-16], keysOf(c.Value)))
	}
	want := []string{`meta: ["a" "nk"]`, `"e\x01": ["e" "ez"]`, `"e\x00\x00": ["e\x00k"]`, `"eh\x00": ["ehk"]`}
	if !slices.Equal(got, want) {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestFormatOfDeposits(t *testing.T) {
	piece, deposits := divideKeys(t, []*pins.Pin{{Prefix: "e", Locality: "region=eu"}}, "a", "ek")
	s := goldentest.NewSamples(t, "v16_standby_deposits", *updateGolden)
	if got, err := decodePiece(s.Bytes("a piece", piece.encode())); err != nil || fmt.Sprint(got) != fmt.Sprint(piece) {
		t.Errorf("decoded %v, %v", got, err)
	}
	var c shard.Command
	err := shard.DecodeCommand(s.Bytes("the command for its deposit", shard.AppendCommand(nil, &deposits[0])), &c)
	if err != nil || c.Check() != nil || c.ClusterVersion() != clusterversion.V16 {
		t.Errorf("decoded %+v, %v, %v", c, err, c.Check())
	}
	s.Check()
}

func FuzzDecodePiece(f *testing.F) {
	f.Add(storedPiece{rows: []byte{1}, deposits: [][]byte{[]byte("\x02k")}, revision: 8}.encode())
	f.Add([]byte{withDeposits, 8, 0xff})
	f.Fuzz(func(t *testing.T, value []byte) {
		p, err := decodePiece(value)
		if err != nil || len(p.deposits) == 0 {
			return
		}
		if again, err := decodePiece(p.encode()); err != nil || fmt.Sprint(again) != fmt.Sprint(p) {
			t.Errorf("%v became %v, %v", p, again, err)
		}
	})
}
