package keys

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/keyfile"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

const jsonLinesFormat, csvFormat = "jsonl", "csv"

// kvExport is one run of `kv export`.
type kvExport struct {
	*cli.Context
	file   string // "-": standard output
	format string
	keys   keyRange
	at     revisionFlag
	dryRun *bool
	done   exportRecord
}

// exportRecord is the JSON output of an export to a file.
type exportRecord struct {
	Keys     uint64         `json:"keys"`
	Bytes    uint64         `json:"bytes"` // of keys and values
	Revision shard.Revision `json:"revision"`
	DryRun   bool           `json:"dry_run,omitzero"`
}

func kvExportCommand(cc *cli.Context) *cobra.Command {
	e := &kvExport{Context: cc, file: "-"}
	var prefix string
	cmd := &cobra.Command{
		Use:   "export [FILE]",
		Short: "Export keys and values to a file",
		Long: "Export all keys, or the keys with a prefix, to FILE or standard output. The export is a snapshot at " +
			"a single revision, and `kiloraft kv import` restores its keys and values byte for byte. FILE appears " +
			"only after the export completes. The last record is marked, so that an import detects a truncated " +
			"copy.\n\n" +
			"Exports name the lease of each key, but do not include leases, users or history. To preserve those as " +
			"well, use `kiloraft backup`." +
			cli.KeyHelp,
		Example: `  kiloraft kv export --prefix user/ users.csv
  kiloraft kv export | gzip >all.jsonl.gz`,
		Args: cli.ArgumentNames(0, "FILE"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if e.keys, err = scanRange(nil, prefix); err != nil {
				return err
			}
			if len(args) > 0 {
				e.file = cc.Path(args[0])
			}
			if e.format == "" && isNamedCSV(e.file) {
				e.format = csvFormat
			}
			return withClient(cmd.Context(), cc, "export", e.run)
		},
	}
	cmd.Flags().StringVar(&prefix, "prefix", "", "export the keys with prefix `P`")
	cmd.Flags().Var(&e.at, "revision", "export the keys as of revision `R`")
	cmd.Flags().Var(&cli.ChoiceFlag{Value: &e.format, Choices: []string{jsonLinesFormat, csvFormat}}, "format",
		"file `FORMAT`: jsonl or csv (default: csv if FILE ends in .csv, otherwise jsonl)")
	e.dryRun = cli.AddDryRunFlag(cmd)
	return cmd
}

func (e *kvExport) run(ctx context.Context, c *client.Client) (err error) {
	write := func(w io.Writer) error { return e.write(ctx, c, w) }
	verb := "exported"
	switch e.done.DryRun = *e.dryRun; {
	case *e.dryRun:
		verb, err = "would export", write(io.Discard)
	case e.file == "-":
		err = write(e.Stdout)
	default:
		err = writeWholeFile(e.file, write)
	}
	if err != nil {
		return err
	}
	amount := amountText(e.done.Keys, e.done.Bytes)
	text := fmt.Sprintf("%s %s%s, at revision %d", verb, amount, e.keys.text, e.done.Revision)
	if e.file == "-" && !*e.dryRun {
		e.PrintMessage("%s", text)
		return nil
	}
	return e.PrintLine(e.done, "%s", text)
}

func (e *kvExport) write(ctx context.Context, c *client.Client, w io.Writer) error {
	meter := e.StartMeter("exporting")
	defer meter.Stop()
	if e.IsTerminal(w) {
		defer meter.Hide()() // the records show the progress
		meter = nil
	}
	write, flush := e.newEncoder(w)
	o := client.ScanOptions{Start: e.keys.start, End: e.keys.end, Revision: e.at.revision, At: &e.done.Revision}
	var held client.KeyValue // until it is known whether it is the last
	for kv, err := range c.Scan(ctx, o) {
		if err != nil {
			return e.at.explain(cli.WithoutOperation(err))
		}
		if e.done.Keys > 0 {
			if err := write(held, false); err != nil {
				return err
			}
		}
		held = kv
		e.done.Keys++
		e.done.Bytes += uint64(len(kv.Key) + len(kv.Value))
		if meter != nil && e.done.Keys%100 == 0 {
			meter.Show(output.ProgressUpdate{Text: "exported " + amountText(e.done.Keys, e.done.Bytes)})
		}
	}
	if e.done.Keys > 0 {
		if err := write(held, true); err != nil {
			return err
		}
	}
	return flush()
}

func (e *kvExport) newEncoder(w io.Writer) (write func(kv client.KeyValue, last bool) error, flush func() error) {
	if e.format == csvFormat {
		rows := keyfile.NewCSVWriter(w)
		return func(kv client.KeyValue, last bool) error {
			lease := ""
			if kv.Lease != 0 {
				lease = kv.Lease.String()
			}
			return rows.Write(kv.Key, kv.Value, lease, last)
		}, rows.Flush
	}
	buffer, first := bufio.NewWriter(w), true
	lines := json.NewEncoder(buffer)
	lines.SetEscapeHTML(false)
	return func(kv client.KeyValue, last bool) error {
		record := struct {
			keyValueRecord
			Mark string `json:"export,omitzero"`
		}{newKeyValueRecord(kv), keyfile.Mark(first, last)}
		first = false
		return lines.Encode(record)
	}, buffer.Flush
}

func isNamedCSV(file string) bool { return strings.EqualFold(filepath.Ext(file), "."+csvFormat) }

func amountText(keys, bytes uint64) string {
	return fmt.Sprintf("%s (%s)", words.Plural(keys, "key"), words.Size(bytes))
}

// writeWholeFile replaces a file once all of its content is durable. Only its owner may read it. A pipe or a device is
// written directly.
func writeWholeFile(path string, write func(io.Writer) error) error {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		return errors.Join(write(f), f.Close())
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".partial-*")
	if err != nil {
		return fmt.Errorf("%s: %w", path, errors.Unwrap(err))
	}
	defer os.Remove(f.Name())
	defer f.Close()
	if err := write(f); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}
