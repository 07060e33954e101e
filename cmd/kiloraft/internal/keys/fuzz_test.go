package keys

import (
	"bytes"
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// FuzzTxn checks that a batch is either read or refused, and that its keys are read again from the text
// that results have for them.
func FuzzTxn(f *testing.F) {
	for _, text := range []string{"", txnForm, txnJSONForm, "then\nput a", `then
		put "a \"b\" \\" "\x00\xff" # comment`, "if\n.. unchanged since 1\nthen\ndel-range --all", `{"then": [{"kind": "scan", "limit": -1}]}`, `{"then": [{"kind": 1}]} {`, `{"if": {}}`} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		batch, err := parseTxn(text)
		if err != nil {
			if len(batch.Compares)+len(batch.Then)+len(batch.Else) > 0 {
				t.Fatalf("%q is refused with %v, and yields %+v", text, err, batch)
			}
			if _, err := parseTxnJSON(text); err == nil {
				t.Fatalf("%q is a batch as JSON only", text)
			}
			return
		}
		for _, o := range slices.Concat(batch.Then, batch.Else) {
			line := "delete " + txnKeyText(o.Key)
			want := client.DeleteOp(o.Key)
			if o.Kind == shard.KindDeleteRange || (o.Kind == shard.KindScan && len(o.Key) > 0) {
				line, want = "del-range "+txnDeletedRangeText(&o), client.DeleteRangeOp(o.Key, o.End)
			}
			again, err := parseTxn([]byte("then\n" + line))
			if err != nil || again.Then[0].Kind != want.Kind || !bytes.Equal(again.Then[0].Key, want.Key) || !bytes.Equal(again.Then[0].End, want.End) {
				t.Fatalf("%q has %+v, and %q is read as %+v, %v", text, o, line, again.Then, err)
			}
		}
	})
}

// FuzzKeyFlags checks that a revision is refused or read again from its own text, and that no range is inverted.
func FuzzKeyFlags(f *testing.F) {
	for _, text := range []string{"", "1", "100", "-1", "1e30", "9223372036854775807", "a b", `\x00`, "\x1b\x03", "\x88\xf7\xf7\xf7"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var at, atAgain revisionFlag
		if err := at.Set(text); err == nil {
			if err := atAgain.Set(at.String()); err != nil || at.revision == 0 || at.revision > shard.MaxRevision || atAgain != at {
				t.Fatalf("--revision %q is %d, and %q is %d, %v", text, at.revision, at.String(), atAgain.revision, err)
			}
		}
		if r, err := parsePrefix(text); err == nil && len(r.end) > 0 && string(r.start) >= string(r.end) {
			t.Fatalf("prefix %q is the range from %q to %q", text, r.start, r.end)
		}
		if r, err := parseRange("m", text); err == nil && len(r.end) > 0 && string(r.end) < "m" {
			t.Fatalf("the range from m to %q was accepted", r.end)
		}
	})
}

func FuzzParseTTL(f *testing.F) {
	for _, s := range []string{"30", "1.5h", "7d", "-1s", "9000000001", "106752d", "2562047h"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		ttl, err := parseTTL(s)
		if again, _ := parseTTL(words.Duration(ttl)); err == nil && (ttl < 0 || ttl > client.LeaseTTLMax || again != ttl) {
			t.Fatalf("%q became %v and %v", s, ttl, again)
		}
	})
}
