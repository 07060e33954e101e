package keys

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api/describe"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// txnForm shows all conditions and operations of a batch as text.
const txnForm = `  if
    account/1 = 10                  # the key has this value
    order/17 revision 4711          # the key was last modified at this revision
    config present                  # the key exists
    lock absent                     # the key does not exist
    queue/ .. queue0 unchanged since 4711
  then
    put account/1 7
    get account/3
    delete old
    scan queue/ .. queue0 limit 10  # other options: reverse, keys-only
    del-range tmp/ .. tmp0
    add stock/17 -1                 # as kv add does
    append outbox/ sold suffix /17  # as kv append does; the suffix is optional
  else
    get account/1`

// txnJSONForm shows the same kinds of elements as JSON.
const txnJSONForm = `  {"if": [
    {"kind": "value", "key": "account/1", "value": "10"},
    {"kind": "revision", "key": "order/17", "revision": 4711},
    {"kind": "present", "key": "config"},
    {"kind": "absent", "key": "lock"},
    {"kind": "unchanged", "start": "queue/", "end": "queue0", "since": 4711}
  ], "then": [
    {"kind": "put", "key": "account/1", "value": "7"},
    {"kind": "get", "key": "account/3"},
    {"kind": "delete", "key": "old"},
    {"kind": "scan", "start": "queue/", "end": "queue0", "limit": 10},
    {"kind": "del-range", "start": "tmp/", "end": "tmp0"},
    {"kind": "add", "key": "stock/17", "delta": -1},
    {"kind": "append", "prefix": "outbox/", "suffix": "/17", "value": "sold"}
  ], "else": [
    {"kind": "get", "key": "account/1"}
  ]}`

func txnCommand(cc *cli.Context) *cobra.Command {
	return &cobra.Command{
		Use:   "txn [FILE]",
		Short: "Read and write multiple keys in an atomic transaction",
		Long: "Execute a batch of operations atomically. The batch is read from FILE, or from standard input if " +
			"FILE is - or omitted. If all conditions are met, the \"then\" operations run. Otherwise, the \"else\" " +
			"operations run. For example:\n\n" +
			txnForm + "\n\n" +
			"The \"if\" and \"else\" sections are optional. Each operation sees the effects of the operations " +
			"before it, and all writes share one revision.\n\n" +
			"A range includes START and excludes END. Use \"START ..\" for a range with no upper bound, \".. " +
			"END\" for a range with no lower bound, and \"..\" for all keys, each without the quotes. " +
			"Because a missing bound usually results from an unset shell variable, del-range rejects these " +
			"forms. Write \"START --to-end\", \"\\x00 .. END\" or \"--all\" instead.\n\n" +
			"Enclose a key or value in double quotes if it contains spaces, starts with #, or is a keyword " +
			"such as limit. Inside quotes, use \\\" for a double quote. In any key or value, use \\xNN for an " +
			"arbitrary byte and \\\\ for a backslash.\n\n" +
			"You can also write the batch in JSON. Use value_base64 for binary values. Scans also accept the " +
			"reverse and keys_only fields. For an open bound of del-range, set to_end or all to true. " +
			"For example:\n\n" +
			txnJSONForm + "\n\n" +
			"If a condition is not met and there are no \"else\" operations, nothing is written and the exit " +
			"code is 1. The same applies if an add overflows, or finds a value that is not a counter.",
		Example: `  printf '%s\n' then 'put a/1 7' 'put a/2 3' 'scan a/ .. a0' | kiloraft txn
  printf '%s\n' if 'a/1 = 7' then 'put a/1 8' else 'get a/1' | kiloraft txn`,
		Args: cli.ArgumentNames(0, "FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			batch, err := readTxn(cmd.Context(), cc, cc.Path(append(args, "-")[0]))
			if err != nil {
				return err
			}
			if err := cc.RejectDryRun(); err != nil && hasWrite(batch) {
				return err
			}
			return withClient(cmd.Context(), cc, "txn", func(ctx context.Context, c *client.Client) error {
				result, err := c.Batch(ctx, batch)
				if err != nil {
					return err
				}
				ran, operations := "then", batch.Then
				if !result.Held {
					ran, operations = "else", batch.Else
				}
				if err := printTxn(cc, ran, operations, result); err != nil {
					return err
				}
				if !result.Held && len(operations) == 0 {
					return errors.New(`a condition does not hold, and there is no "else"; nothing was written`)
				}
				return nil
			})
		},
	}
}

// hasWrite reports whether either branch of a batch writes.
func hasWrite(batch client.BatchRequest) bool {
	isWrite := func(o client.BatchOp) bool { return o.Kind != shard.KindGet && o.Kind != shard.KindScan }
	return slices.ContainsFunc(slices.Concat(batch.Then, batch.Else), isWrite)
}

// readTxn reads a batch from a file; "-" is standard input.
func readTxn(ctx context.Context, cc *cli.Context, file string) (client.BatchRequest, error) {
	if file == "-" && cc.CanAsk() {
		fmt.Fprintln(cc.Stderr, "Type the batch, then Ctrl-D. `kiloraft txn --help` shows its form.")
	}
	input, err := readInput(ctx, cc, file, txnBytesMax+1)
	if err != nil {
		return client.BatchRequest{}, err
	}
	batch, err := parseTxn(input)
	if err == nil {
		return batch, nil
	}
	place := ""
	if file != "-" {
		place = file + ": "
	}
	return batch, cli.Usagef("%s%s", place, describe.Truncate(visibleText([]byte(err.Error()), ""), 400)) // it may quote a long word
}

// txnRecord is the JSON output of a batch.
type txnRecord struct {
	Succeeded bool           `json:"succeeded"` // all conditions held
	Revision  shard.Revision `json:"revision"`  // 0: nothing was written
	Results   []any          `json:"results"`   // of the operations that were carried out
}

// txnKeyRecord is the result of a put, an append or a delete, and begins that of a get.
type txnKeyRecord struct {
	Kind string `json:"kind"`
	Key  string `json:"key"`
}

type txnFoundRecord struct {
	Kind string `json:"kind"`
	keyValueRecord
}

// txnNotFoundRecord is the result of a get of a key without a value.
type txnNotFoundRecord struct {
	txnKeyRecord
	Value    *string         `json:"value"`    // always null
	Revision *shard.Revision `json:"revision"` // always null
}

type txnScanRecord struct {
	Kind  string `json:"kind"`
	Start string `json:"start"`
	End   string `json:"end"`
	Rows  []any  `json:"rows"`
	More  bool   `json:"more"` // the range has more keys than the limit
}

type txnAddRecord struct {
	txnKeyRecord
	Sum int64 `json:"sum"`
}

type txnDelRangeRecord struct {
	Kind    string `json:"kind"`
	Start   string `json:"start"`
	End     string `json:"end"`
	Deleted int    `json:"deleted"`
}

func newTxnResultRecord(o *client.BatchOp, r *client.OpResult) any {
	key, end := shard.FormatUserKey(o.Key), shard.FormatUserKey(o.End)
	switch o.Kind {
	case shard.KindGet:
		if r.Revision == 0 {
			return txnNotFoundRecord{txnKeyRecord: txnKeyRecord{"get", key}}
		}
		return txnFoundRecord{"get", newKeyValueRecord(r.KeyValue)}
	case shard.KindScan:
		rows := output.ConvertAll(r.Rows, func(kv client.KeyValue) any { return newScanRecord(kv, o.KeysOnly) })
		return txnScanRecord{"scan", key, end, rows, r.More}
	case shard.KindDeleteRange:
		return txnDelRangeRecord{"del-range", key, end, r.Deleted}
	case shard.KindDelete:
		return txnKeyRecord{"delete", key}
	case shard.KindAdd:
		return txnAddRecord{txnKeyRecord{"add", key}, r.Sum}
	case shard.KindAppend:
		return txnKeyRecord{"append", shard.FormatUserKey(r.Key)}
	}
	return txnKeyRecord{"put", key}
}

// printTxn prints the results of the operations that were carried out. Without any, the text is in the
// error.
func printTxn(cc *cli.Context, ran string, operations []client.BatchOp, result client.BatchResult) error {
	record := txnRecord{result.Held, result.Revision, []any{}}
	for i := range operations {
		record.Results = append(record.Results, newTxnResultRecord(&operations[i], &result.Results[i]))
	}
	return cc.Print(record, func(w io.Writer) error {
		if len(operations) == 0 && !result.Held {
			return nil
		}
		outcome := fmt.Sprintf("at revision %d", result.Revision)
		if result.Revision == 0 {
			outcome = "and wrote nothing"
		}
		if _, err := fmt.Fprintf(w, "%q ran %s\n", ran, outcome); err != nil {
			return err
		}
		for i := range operations {
			if err := writeTxnResult(cc, w, &operations[i], &result.Results[i]); err != nil {
				return err
			}
		}
		return nil
	})
}

// writeTxnResult writes a line for an operation, and one for each row of a scan.
func writeTxnResult(cc *cli.Context, w io.Writer, o *client.BatchOp, r *client.OpResult) error {
	var line string
	switch o.Kind {
	case shard.KindPut:
		line = "put " + txnKeyText(o.Key)
	case shard.KindDelete:
		line = "delete " + txnKeyText(o.Key)
	case shard.KindAdd:
		line = fmt.Sprintf("add %s %d = %d", txnKeyText(o.Key), o.Delta, r.Sum)
	case shard.KindAppend:
		line = "append " + txnKeyText(r.Key)
	case shard.KindGet:
		line = "get " + txnKeyText(o.Key) + " absent"
		if r.Revision != 0 {
			line = "get " + txnKeyText(o.Key) + " = " + valueText(cc, r.Value)
		}
	case shard.KindDeleteRange:
		line = fmt.Sprintf("del-range %s: deleted %s", txnDeletedRangeText(o), words.Plural(uint64(r.Deleted), "key"))
	case shard.KindScan:
		line = fmt.Sprintf("scan %s: %s", txnRangeText(o), words.Plural(len(r.Rows), "key"))
		if r.More {
			line += ", and there are more"
		}
	}
	if _, err := fmt.Fprintln(w, "  "+line); err != nil {
		return err
	}
	for _, kv := range r.Rows {
		if _, err := io.WriteString(w, "    "); err != nil {
			return err
		}
		if err := writeScanLine(cc, kv, o.KeysOnly); err != nil {
			return err
		}
	}
	return nil
}

// txnKeyText returns a key as it is written in a batch.
func txnKeyText(key []byte) string {
	text := shard.FormatUserKey(key)
	isKeyword := text == txnDots || text == txnToEnd || text == txnAll
	if text == "" || isKeyword || text[0] == '#' || strings.ContainsAny(text, txnBlanks+`"`) {
		return `"` + strings.ReplaceAll(text, `"`, `\"`) + `"`
	}
	return text
}

func txnRangeText(o *client.BatchOp) string {
	text := txnDots
	if len(o.Key) > 0 {
		text = txnKeyText(o.Key) + " " + text
	}
	if len(o.End) > 0 {
		text += " " + txnKeyText(o.End)
	}
	return text
}

// txnDeletedRangeText is txnRangeText in the form that del-range takes.
func txnDeletedRangeText(o *client.BatchOp) string {
	switch {
	case len(o.Key) == 0 && len(o.End) == 0:
		return txnAll
	case len(o.End) == 0:
		return txnKeyText(o.Key) + " " + txnToEnd
	}
	return txnRangeText(o)
}
