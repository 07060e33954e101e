package main

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// FuzzFlags checks that a flag either refuses a text, or reads it as a value whose own text is
// read as the same value.
func FuzzFlags(f *testing.F) {
	for _, text := range []string{"", "1", "512MiB", "1.5GiB", "-1", "1e30", "nan", "90d", "12h", "0d", "65536d", "9223372036854775807", "127.0.0.1:7400", "[::1]:1", ":1", "a b", "zone=a,rack=b", `\x00`} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var size, sizeAgain bytesFlag
		if err := size.Set(text); err == nil {
			if err := sizeAgain.Set(size.String()); err != nil || size < 0 || sizeAgain != size {
				t.Fatalf("--memory %q is %d, and %q is %d, %v", text, size, size.String(), sizeAgain, err)
			}
		}
		var days, daysAgain daysFlag
		if err := days.Set(text); err == nil {
			if err := daysAgain.Set(days.String()); err != nil || days <= 0 || daysAgain != days {
				t.Fatalf("--valid-for %q is %v, and %q is %v, %v", text, time.Duration(days), days.String(), time.Duration(daysAgain), err)
			}
		}
		var at, atAgain revisionFlag
		if err := at.Set(text); err == nil {
			if err := atAgain.Set(at.String()); err != nil || at.revision == 0 || at.revision > shard.MaxRevision || atAgain != at {
				t.Fatalf("--revision %q is %d, and %q is %d, %v", text, at.revision, at.String(), atAgain.revision, err)
			}
		}
		if id, err := parseID(text, "a node", "node list"); err == nil {
			if again, err := parseID(decimal(id), "a node", "node list"); err != nil || id == 0 || again != id {
				t.Fatalf("ID %q is %d, and then %d, %v", text, id, again, err)
			}
		}
		if key, err := parseKey(text); err == nil {
			if again, err := parseKey(shard.FormatUserKey(key)); err != nil || string(again) != string(key) {
				t.Fatalf("key %q is %q, and then %q, %v", text, key, again, err)
			}
		}
		if r, err := parsePrefix(text); err == nil && len(r.end) > 0 && string(r.start) >= string(r.end) {
			t.Fatalf("prefix %q is the range from %q to %q", text, r.start, r.end)
		}
		if r, err := parseRange("m", text); err == nil && len(r.end) > 0 && string(r.end) < "m" {
			t.Fatalf("the range from m to %q was accepted", r.end)
		}
		if address, err := new(app).ownAddress("--advertise", text, ""); err == nil && strings.HasPrefix(address, ":") {
			t.Fatalf("%q is an address without a host", text)
		}
	})
}

// FuzzCommandLine checks that a command line either works, or fails with an exit code and one
// line that has neither a stack trace nor a gRPC error.
func FuzzCommandLine(f *testing.F) {
	for _, line := range []string{"kv put a b", "kv get", "kv scan b a", "kv del-range a", "kv put k -5 -o json", "kv cas k --- x", "kv put k -h", "kv del-range --prefix \\xff", "kv scan --prefix x", "shard show --key a", "settings set x", "node drain 0", "debug key", "ops cancel -1", "placement explain --shard x", "kv cas a b --if-revision 0", "-o yaml status", "help kv", "completion bash"} {
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, line string) {
		words := strings.Fields(line)
		for _, w := range words {
			// These would write files, start processes, or take long.
			for _, not := range []string{"demo", "cert", "start", "bench", "recover", "check", "timeout", "endpoints"} {
				if strings.Contains(w, not) {
					return
				}
			}
		}
		c := command{env: map[string]string{"KILORAFT_ENDPOINTS": "127.0.0.1:1", "KILORAFT_TIMEOUT": "1ms"}, client: newFakeClient()}
		r := c.run(t, words...)
		switch {
		case strings.Contains(r.stderr, "goroutine ") || strings.Contains(r.stderr, "rpc error"):
			t.Fatalf("%q: %s", line, r.stderr)
		case r.code < exitDone || r.code > exitNotFound:
			t.Fatalf("%q: exit %d", line, r.code)
		case r.code != exitDone && (!strings.HasPrefix(r.stderr, "kiloraft: ") || strings.Count(r.stderr, "\n") != 1):
			t.Fatalf("%q: exit %d, and this is not one line by kiloraft: %q", line, r.code, r.stderr)
		}
	})
}

// FuzzTxn checks that a batch is either read or refused, and that its keys are read again from the text
// that results have for them.
func FuzzTxn(f *testing.F) {
	for _, text := range []string{"", txnForm, txnJSONForm, "then\nput a", `then
		put "a \"b\" \\" "\x00\xff" # comment`, "if\n.. unchanged since 1\nthen\ndel-range ..", `{"then": [{"kind": "scan", "limit": -1}]}`, `{"then": [{"kind": 1}]} {`, `{"if": {}}`} {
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
			if o.Kind == shard.KindScan || o.Kind == shard.KindDeleteRange {
				line, want = "del-range "+txnRangeText(&o), client.DeleteRangeOp(o.Key, o.End)
			}
			again, err := parseTxn([]byte("then\n" + line))
			if err != nil || again.Then[0].Kind != want.Kind || !bytes.Equal(again.Then[0].Key, want.Key) || !bytes.Equal(again.Then[0].End, want.End) {
				t.Fatalf("%q has %+v, and %q is read as %+v, %v", text, o, line, again.Then, err)
			}
		}
	})
}
