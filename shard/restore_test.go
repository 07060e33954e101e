package shard

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var restoredMeta = KeyMeta{CreateRevision: 200, Version: 7}

// rowsOf returns a row with a value of some bytes for each key.
func rowsOf(valueBytes int, keys ...string) (rows RestoreRows) {
	for _, key := range keys {
		rows = rows.Append([]byte(key), make([]byte, valueBytes), 300, restoredMeta)
	}
	return rows
}

func TestFormatOfRestores(t *testing.T) {
	s := goldentest.NewSamples(t, "v6_restore_commands", *update)
	add := func(name string, c Command) {
		c.Op, c.Restore = OpID{Session: 0x0123456789abcdef, Sequence: 300}, 0xfedcba9876543210
		var got Command
		if err := DecodeCommand(s.Bytes(name, AppendCommand(nil, &c)), &got); err != nil || !sameCommand(&got, &c) || got.Check() != nil {
			t.Errorf("%s: decoded %+v, %v, %v", name, got, err, got.Check())
		}
	}
	add("begin", Command{Kind: KindBeginRestore, Key: []byte("\x02"), Revision: 1_000_000})
	add("rows", Command{Kind: KindRestore, Value: rowsOf(0, "a").Append([]byte("b"), []byte("value"), 301, KeyMeta{CreateRevision: 301, Version: 1, Lease: 302})})
	add("end", Command{Kind: KindEndRestore, Key: []byte("\x02m")})
	add("cancel", Command{Kind: KindEndRestore, Key: []byte("\x02m"), Abort: true})
	s.Bytes("error: restoring", AppendError(nil, ErrRestoring))
	s.Check()
}

func TestRestoreIsChecked(t *testing.T) {
	rows := func(rows RestoreRows) Command { return Command{Kind: KindRestore, Restore: 1, Value: rows} }
	row := func(revision Revision, meta KeyMeta) Command {
		return rows(RestoreRows{}.Append([]byte("a"), nil, revision, meta))
	}
	begin := func(key string, threshold Revision) Command {
		return Command{Kind: KindBeginRestore, Restore: 1, Key: []byte(key), Revision: threshold}
	}
	for _, c := range []struct {
		command Command
		refusal string
	}{
		{rows(rowsOf(ValueBytesMax, strings.Repeat("k", KeyBytesMax))), ""},
		{Command{Kind: KindRestore, Value: rowsOf(1, "a")}, "has no ID"},
		{rows(nil), "has no rows"},
		{rows(rowsOf(1, "b", "a")), "does not follow"},
		{rows(rowsOf(1, "a", "a")), "does not follow"},
		{rows(rowsOf(1, "")), "is empty"},
		{rows(rowsOf(1, strings.Repeat("k", KeyBytesMax+1))), "the limit is"},
		{rows(rowsOf(ValueBytesMax+1, "a")), "the limit is"},
		{rows(rowsOf(9, "a")[:12]), "malformed"},
		{rows(bytes.Replace(rowsOf(1, "a"), []byte("\x02a"), []byte("\x01a"), 1)), "outside the user keyspace"},
		{row(InitialRevision, KeyMeta{CreateRevision: 1, Version: 1}), "no put leaves"},
		{row(5, KeyMeta{CreateRevision: 6, Version: 1}), "no put leaves"},
		{row(5, KeyMeta{CreateRevision: 5}), "no put leaves"},
		{row(5, KeyMeta{Version: 1}), "no put leaves"},
		{row(MaxRevision+1, restoredMeta), "malformed"},
		{row(5, KeyMeta{CreateRevision: 5, Version: 1, Lease: MaxLeaseID + 1}), "malformed"},
		{begin("\x02", 2), ""},
		{begin("\x02", InitialRevision), "the limits are"},
		{begin("\x02", AdvanceRevisionMax), "the limits are"},
		{begin("\x01", 2), "outside the user keyspace"},
		{Command{Kind: KindEndRestore, Restore: 1}, "outside the user keyspace"},
	} {
		err := c.command.Check()
		if (err == nil) != (c.refusal == "") || err != nil && (!errors.As(err, new(*InvalidError)) || !strings.Contains(err.Error(), c.refusal)) {
			t.Errorf("%.40x: %v, want %q", AppendCommand(nil, &c.command), err, c.refusal)
		}
	}
}

func TestRowsAreCutAtShardsAndBySize(t *testing.T) {
	for _, c := range []struct {
		valueBytes int
		shardEnd   string
		want       []string
	}{
		{1, "\x03", []string{"a", "b", "c"}},
		{1, "\x02c", []string{"a", "b"}},
		{1, "\x02a\x00", []string{"a"}},
		{RestoreBytes / 3, "\x03", []string{"a", "b"}},
		{ValueBytesMax, "\x03", []string{"a"}},
	} {
		if got := rowsOf(c.valueBytes, "a", "b", "c").Cut([]byte(c.shardEnd)); !bytes.Equal(got, rowsOf(c.valueBytes, c.want...)) {
			t.Errorf("%+v: %d bytes", c, len(got))
		}
	}
}

func FuzzRestoreRows(f *testing.F) {
	f.Add([]byte(rowsOf(3, "a", "b")))
	f.Add([]byte(rowsOf(3, "b", "a")[:15]))
	f.Fuzz(func(t *testing.T, b []byte) {
		rows, c := RestoreRows(b), Command{Kind: KindRestore, Restore: 1, Value: b}
		decoded, first, within := slices.Collect(rows.All()), rows.Cut(UserSpan().End), c.Within(UserSpan())
		if c.Check() != nil {
			return
		}
		var again RestoreRows
		for _, row := range decoded {
			again = again.Append(row.Key[1:], row.Value, row.Revision, row.KeyMeta)
		}
		if again.check() != nil || len(slices.Collect(again.All())) != len(decoded) || first.check() != nil || !within {
			t.Fatalf("%x became %x and is cut to %x", b, again, first)
		}
	})
}
