package keys

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/rivo/uniseg"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// The batch in the help has all kinds of conditions and operations.
func TestTxnHelpShowsOneBatchTwice(t *testing.T) {
	scan := client.ScanOp([]byte("queue/"), []byte("queue0"))
	scan.Limit = 10
	want := client.BatchRequest{
		Compares: []client.Compare{
			{Key: []byte("account/1"), If: client.IfValue([]byte("10"))}, {Key: []byte("order/17"), If: client.IfRevision(4711)},
			{Key: []byte("config"), If: client.IfPresent()}, {Key: []byte("lock"), If: client.IfAbsent()},
			client.Unchanged([]byte("queue/"), []byte("queue0"), 4711),
		},
		Then: []client.BatchOp{client.PutOp([]byte("account/1"), []byte("7")), client.GetOp([]byte("account/3")), client.DeleteOp([]byte("old")),
			scan, client.DeleteRangeOp([]byte("tmp/"), []byte("tmp0")), client.AddOp([]byte("stock/17"), -1),
			client.AppendOp([]byte("outbox/"), []byte("/17"), []byte("sold"))},
		Else: []client.BatchOp{client.GetOp([]byte("account/1"))},
	}
	for _, form := range []string{txnForm, strings.ReplaceAll(txnForm, "\n", "\r\n"), txnJSONForm} {
		if got, err := parseTxn([]byte(form)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s\nis read as %+v, %v", form, got, err)
		}
	}
	for line := range strings.Lines(txnForm + "\n" + txnJSONForm) {
		if uniseg.StringWidth(strings.TrimRight(line, "\n")) > 80 {
			t.Errorf("wider than 80 columns: %s", line)
		}
	}
}

func TestParseTxn(t *testing.T) {
	scan := func(start, end string, limit int, reverse, keysOnly bool) client.BatchOp {
		o := client.ScanOp([]byte(start), []byte(end))
		o.Limit, o.Reverse, o.KeysOnly = limit, reverse, keysOnly
		return o
	}
	for text, want := range map[string]client.BatchOp{
		`put "a b" "say \"hi\" \\ \x0a"`:                 client.PutOp([]byte("a b"), []byte("say \"hi\" \\ \n")),
		`put größe a#b=c # comment`:                      client.PutOp([]byte("größe"), []byte("a#b=c")),
		`put "#" ""`:                                     client.PutOp([]byte("#"), []byte("")),
		`put "if" then`:                                  client.PutOp([]byte("if"), []byte("then")),
		`get \x00\xff`:                                   client.GetOp([]byte("\x00\xff")),
		`scan a b`:                                       scan("a", "b", 0, false, false),
		`scan ..`:                                        scan("", "", 0, false, false),
		`scan .. keys-only reverse limit 3`:              scan("", "", 3, true, true),
		`scan "limit" .. "reverse"`:                      scan("limit", "reverse", 0, false, false),
		`scan ".." ..`:                                   scan("..", "", 0, false, false),
		`del-range a --to-end`:                           client.DeleteRangeOp([]byte("a"), nil),
		`del-range \x00 .. b`:                            client.DeleteRangeOp([]byte{0}, []byte("b")),
		`del-range --all`:                                client.DeleteRangeOp(nil, nil),
		`{"kind": "put", "key": "a b", "value": ""}`:     client.PutOp([]byte("a b"), []byte("")),
		`{"kind":"put","key":"k","value_base64":"AP8="}`: client.PutOp([]byte("k"), []byte("\x00\xff")),
		`{"kind": "get", "key": "\\x00\\xff"}`:           client.GetOp([]byte("\x00\xff")),
		`{"kind":"scan","end":"b","limit":3,"reverse":true,"keys_only":true}`: scan("", "b", 3, true, true),
		`{"kind": "del-range", "all": true}`:                                  client.DeleteRangeOp(nil, nil),
		`{"kind": "del-range", "start": "a", "to_end": true}`:                 client.DeleteRangeOp([]byte("a"), nil),
	} {
		batch := "then\n" + text
		if text[0] == '{' {
			batch = ` {"then": [` + text + `]}`
		}
		got, err := parseTxn([]byte(batch))
		if err != nil || len(got.Then) != 1 || !sameOperation(got.Then[0], want) {
			t.Errorf("%s: %+v, %v", text, got, err)
		}
	}
}

// sameOperation compares operations; no bound is an empty one.
func sameOperation(a, b client.BatchOp) bool {
	equal := bytes.Equal(a.Key, b.Key) && bytes.Equal(a.End, b.End) && bytes.Equal(a.Value, b.Value)
	a.Key, a.End, a.Value, b.Key, b.End, b.Value = nil, nil, nil, nil, nil, nil
	return equal && reflect.DeepEqual(a, b)
}

func TestParseTxnRefusals(t *testing.T) {
	for _, c := range []struct{ text, message string }{
		{"", "the batch has no operations"},
		{"if\na absent\nthen\n# put a b", "the batch has no operations"},
		{"a = 1\nthen\nput a 2", `line 1: "a" stands before "if" and "then"; write a line "if" before conditions`},
		{"if a = 1\nthen\nput a 2", `line 1: "if" stands alone on its line`},
		{"then\nput a 1\nif\na absent", `line 3: "if" follows "then"; the order is`},
		{"then\nput a 1\n\nthen\nput b 1", `line 4: "then" follows "then"`},
		{"if\na=1\nthen\nput a 1", "line 2: this is no condition; write KEY = VALUE"},
		{"if\na == 1\nthen\nput a 1", "line 2: this is no condition"},
		{"if\nput a 1\nthen\nput a 1", "line 2: this is no condition"},
		{"if\na revision 0", `line 2: revision "0" must be a number from 1`},
		{"if\na .. b unchanged since x", `line 2: revision "x" must be a number from 1`},
		{"if\na unchanged since 4", "line 2: a range is START .. END"},
		{"if\na unchanged unchanged since 4 5", "line 2: this is no condition"},
		{"then\nput a", "line 2: put has 1 argument; write put KEY VALUE"},
		{"then\nput a b c", "line 2: put has 3 arguments; write put KEY VALUE, with double quotes around what has spaces"},
		{"then\ndelete a .. b", "line 2: delete has 3 arguments; write delete KEY"},
		{"then\ndel a", `line 2: "del" is no operation; there are put, get, delete, scan, del-range, add and append`},
		{"then\n\"put\" a b", `line 2: "put" is no operation`},
		{"then\nput \"\" b", "line 2: key is empty"},
		{"then\nput " + strings.Repeat("k", shard.KeyBytesMax+1) + " b", "line 2: key has 8,193 bytes, the limit is 8,192"},
		{"then\nput k " + strings.Repeat("v", shard.ValueBytesMax+1), "line 2: value has 4,194,305 bytes, the limit is 4,194,304"},
		{`then` + "\n" + `put a C:\new`, `line 2: value C:\new: a backslash is written \\, a byte \xNN`},
		{`then` + "\n" + `get a\n`, `a backslash is written \\, a byte \xNN`},
		{`then` + "\n" + `put a {"b":1}`, `line 2: {"b":1} has a quote in it; put all of it in double quotes`},
		{`then` + "\n" + `put a "b"c`, `line 2: "b" is followed by more than a space`},
		{`then` + "\n" + `put a "b\"`, "line 2: a closing quote is missing"},
		{"then\nscan a", "line 2: a range is START .. END"},
		{"then\nscan", "line 2: a range is START .. END"},
		{"then\nscan a .. b c", "line 2: a range is START .. END"},
		{"then\nscan b .. a", "line 2: END is before START"},
		{"then\nscan a .. a", "line 2: the range is empty"},
		{"then\nscan a .. limit", `line 2: "limit" is not possible here; write scan START .. END [limit N]`},
		{"then\nscan a .. limit x", `line 2: limit "x" is not a number`},
		{"then\nscan a .. limit 10001", "line 2: limit is 10001 and must be from 1 to 10,000"},
		{"then\nscan a .. reverse x", `line 2: "x" is not possible here`},
		{"then\nscan tmp/", "line 2: a range is START .. END"},
		{"then\nscan \"\" .. b", "line 2: the start of the range is empty; leave it out"},
		{"then\nscan a \"\"", "line 2: the end of the range is empty; leave it out"},
		{"then\nput a " + strings.Repeat("x ", 1000), "line 2: it has more words"},
		{"then" + strings.Repeat("\nget a", shard.BatchListMax+1), `line 20002: a batch has at most 20,000 entries in "then"`},
		{strings.Repeat("#", txnBytesMax+1), "the input has more than 33,554,432 bytes"},

		{`{}`, "the batch has no operations"},
		{"{\"then\":\n[}", "line 2: invalid character '}'"},
		{`{"then": [`, "line 1: unexpected end of JSON input"},
		{`{"then": []} {}`, "line 1: invalid character '{' after top-level value"},
		{"{\"if\": [],\n\"if\": []}", `line 2: an object has "if" twice`},
		{`{"then": [{"kind": "get", "key": "a", "Key": "b"}]}`, `.then[0]: an object has "Key" twice`},
		{`{"then": [{"kind": "put", "key": "a", "value": "\udc80 and more"}]}`, "line 1: invalid surrogate pair"},
		{`{"Then": [{"KIND": "get", "Key": ""}]}`, ".then[0]: key is empty"},
		{`{"then": [{"kind": "scan", "keysonly": true}]}`, `there is no field "keysonly" here`},
		{`{"than": []}`, `there is no field "than" here`},
		{`{"then": {}}`, "then must be a list"},
		{`{"then": [7]}`, ".then[0]: it must be an object"},
		{`{"then": [{"key": "a"}]}`, `.then[0]: kind is "" and must be put, get`},
		{`{"if": [{"kind": "is"}]}`, `.if[0]: kind is "is" and must be value, revision`},
		{`{"then": [{"kind": "get", "key": "a"}, {"kind": "get", "key": "a", "value": "b"}]}`, `.then[1]: there is no field "value" here`},
		{`{"then": [{"kind": "get", "key": 7}]}`, ".then[0]: key must be a string"},
		{`{"then": [{"kind": "get"}]}`, ".then[0]: key is empty"},
		{`{"then": [{"kind": "put", "key": "a"}]}`, ".then[0]: value is missing"},
		{`{"then": [{"kind": "put", "key": "a", "value": "", "value_base64": ""}]}`, ".then[0]: " +
			"set value or value_base64, not both"},
		{`{"then": [{"kind": "put", "key": "a", "value_base64": "?"}]}`, ".then[0]: value_base64 is not standard base64"},
		{`{"then": [{"kind": "put", "key": "a", "value": "` + "\xff" + `"}]}`, "line 1 is not UTF-8; save it as UTF-8"},
		{"then\nput gr\xf6\xdfe 1\n", "line 2 is not UTF-8; save it as UTF-8"},
		{"then\rput a 1\r", "the input must not have lines that end in CR alone"},
		{"t\x00h\x00e\x00n\x00", "UTF-16 without a byte order mark"},
		{`{"then": [{"kind": "scan", "limit": -1}]}`, ".then[0]: limit is -1"},
		{`{"then": [{"kind": "scan", "limit": 1.5}]}`, ".then[0]: limit must be a whole number"},
		{`{"else": [{"kind": "del-range", "start": "a", "end": ""}]}`, ".else[0]: del-range needs start and end"},
		{`{"then": [{"kind": "del-range", "start": "a", "end": null}]}`, ".then[0]: del-range needs start and end"},
		{`{"then": [{"kind": "del-range", "to_end": true}]}`, ".then[0]: del-range needs start and end"},
		{`{"then": [{"kind": "del-range"}]}`, ".then[0]: del-range needs start and end"},
		{`{"if": [{"kind": "revision", "key": "a"}]}`, `.if[0]: revision "0" must be a number from 1`},
		{`{"if": [{"kind": "unchanged", "since": -1}]}`, ".if[0]: since must be a whole number"},
	} {
		if _, err := parseTxn([]byte(c.text)); err == nil || !strings.Contains(err.Error(), c.message) {
			t.Errorf("%.60q: %.200v; want %q", c.text, err, c.message)
		}
	}
}

func TestTxn(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore()}
	run := func(text string, args ...string) clitest.Result {
		c.Stdin = text
		return c.Run(t, append([]string{"txn"}, args...)...)
	}
	revision := func(r clitest.Result) string { // of the first line
		line, _, _ := strings.Cut(r.Stdout, "\n")
		return line[strings.LastIndexByte(line, ' ')+1:]
	}
	r := run("then\nput q/1 one\nput \"q/2 b\" \"\\x00\"\nput q/3 three\nget q/1")
	r.Prints(t, "\"then\" ran at revision "+revision(r)+"\n  put q/1\n  put \"q/2 b\"\n  put q/3\n  get q/1 = one\n")
	first := revision(r)
	const more = "if\nq/ .. q0 unchanged since REVISION\nthen\ndelete q/1\nscan q/ .. q0 limit 1\ndel-range q/3 --to-end\nelse\nget q/1\nget q/3\nscan .. keys-only"
	r = run(strings.Replace(more, "REVISION", first, 1))
	r.Prints(t, "\"then\" ran at revision "+revision(r)+"\n  delete q/1\n  scan q/ .. q0: 1 key, and there are more\n    q/2 b\t\\x00\n  del-range q/3 --to-end: deleted 1 key\n")
	r = run(strings.Replace(more, "REVISION", first, 1))
	r.Prints(t, "\"else\" ran and wrote nothing\n  get q/1 absent\n  get q/3 absent\n  scan ..: 1 key\n    q/2 b\n")
}

// A batch whose conditions do not hold fails only if it has no else.
func TestTxnWithoutElse(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore(), Stdin: "if\nlock absent\nthen\nput lock me"}
	c.Run(t, "txn").Succeeds(t)
	c.Run(t, "txn", "-").Is(t, cli.ExitFailed, "", "kiloraft: txn: a condition does not hold, and there is no \"else\"; nothing was written\n")
	c.Run(t, "txn", "-o", "json").IsJSON(t, cli.ExitFailed, `{"succeeded":false,"revision":0,"results":[]}`)
}

func TestTxnJSON(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore()}
	file := filepath.Join(t.TempDir(), "batch.json")
	batch := `{"then": [{"kind": "put", "key": "a", "value": "1"}, {"kind": "put", "key": "b", "value_base64": "/w=="}, {"kind": "get", "key": "a"},
		{"kind": "get", "key": "b"}, {"kind": "get", "key": "c"}, {"kind": "scan", "end": "b"}, {"kind": "scan", "keys_only": true, "limit": 1}, {"kind": "delete", "key": "c"},
		{"kind": "del-range", "start": "d", "end": "e"}]}`
	if err := os.WriteFile(file, []byte(batch), 0o600); err != nil {
		t.Fatal(err)
	}
	r := c.Run(t, "txn", file, "-o", "json")
	var got struct{ Revision shard.Revision }
	clitest.ReadJSON(t, r, &got)
	want := strings.ReplaceAll(`{"succeeded":true,"revision":R,"results":[{"kind":"put","key":"a"},{"kind":"put","key":"b"},`+
		`{"kind":"get","key":"a","value":"1","revision":R},{"kind":"get","key":"b","value_base64":"/w==","revision":R},{"kind":"get","key":"c","value":null,"revision":null},`+
		`{"kind":"scan","start":"","end":"b","rows":[{"key":"a","value":"1","revision":R}],"more":false},{"kind":"scan","start":"","end":"","rows":[{"key":"a","revision":R}],"more":true},`+
		`{"kind":"delete","key":"c"},{"kind":"del-range","start":"d","end":"e","deleted":0}]}`, "R", output.Decimal(uint64(got.Revision)))
	r.IsJSON(t, cli.ExitDone, want)
	// Errors name the file.
	if err := os.WriteFile(file, []byte("then\nput a"), 0o600); err != nil {
		t.Fatal(err)
	}
	if r := c.Run(t, "txn", file); r.Code != cli.ExitUsage || !strings.HasPrefix(r.Stderr, "kiloraft: txn: "+file+": line 2: put has 1 argument") {
		t.Errorf("a bad file: %+v", r)
	}
	c.Run(t, "txn", file+".none").Fails(t, cli.ExitFailed, file+".none: no such file")
	// What only the client library checks is an error of the batch.
	c.Stdin = "then\nput a 1\ndelete a"
	c.Run(t, "txn").Is(t, cli.ExitFailed, "", "kiloraft: txn: batch writes key \"a\" twice in one list\n")
}

// Ctrl-C ends a command that waits for its input, and nothing is written.
func TestInputCanBeInterrupted(t *testing.T) {
	for _, line := range []string{"txn", "kv put a --value-file -"} {
		in, typed := io.Pipe()
		ctx, cancel := context.WithCancel(t.Context())
		var stderr bytes.Buffer
		cc := cli.New(clitest.Build, in, io.Discard, &stderr, func(string) (string, bool) { return "", false })
		cc.OpenClient = nil // must not be called
		cancel()
		if code := cc.Run(ctx, Commands(cc), strings.Fields(line)); code != cli.ExitFailed || !strings.Contains(stderr.String(), "interrupted") {
			t.Errorf("%s: exit %d, %s", line, code, &stderr)
		}
		typed.Close()
	}
}

func TestTxnFromWindows(t *testing.T) {
	inUTF16 := func(text string) string {
		b, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\ufeff"+text)))
		return string(b)
	}
	for _, text := range []string{"then\r\n\tput größe 1\r\n", `{"then": [{"kind": "put", "key": "größe", "value": "1"}]}` + "\r\n"} {
		for _, content := range []string{"\ufeff" + text, inUTF16(text)} {
			batch, err := parseTxn([]byte(content))
			if err != nil || len(batch.Then) != 1 || string(batch.Then[0].Key) != "größe" || string(batch.Then[0].Value) != "1" {
				t.Errorf("%q is %+v, %v", content, batch, err)
			}
		}
	}
}

func TestLongListOfJSONIsNotKept(t *testing.T) {
	cputest.Long(t)
	const elements = 50 * shard.BatchListMax
	text := []byte(`{"then":[` + strings.Repeat(`{"kind":"get","key":"a"},`, elements) + `1]}`)
	var err error
	allocations := testing.AllocsPerRun(1, func() { _, err = parseTxn(text) })
	if err == nil || !strings.Contains(err.Error(), "at most 20,000") || allocations >= elements {
		t.Errorf("%v after %v allocations", err, allocations)
	}
}

func TestAllListsMayBeFull(t *testing.T) {
	const n = shard.BatchListMax
	list := func(kind string) string { return "[" + strings.Repeat(`,{"kind":"`+kind+`","key":"a"}`, n)[1:] + "]" }
	b, err := parseTxn([]byte(`{"if":` + list("absent") + `,"then":` + list("get") + `,"else":` + list("get") + "}"))
	if err != nil || len(b.Compares) != n || len(b.Then) != n || len(b.Else) != n {
		t.Errorf("%d, %d and %d entries: %v", len(b.Compares), len(b.Then), len(b.Else), err)
	}
}
