package keys

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"golang.org/x/text/encoding/htmlindex"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/keyfile"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
)

// A portion is written while the next one is read.
const portionKeysMax, portionBytesMax = 4096, 4 << 20

// The choices of --leased-keys.
const skipLeased, permanentLeased = "skip", "permanent"

var errLeased = errors.New("the key had a lease or a TTL, and would never expire; pass --leased-keys skip to leave " +
	"such keys out, or --leased-keys permanent to store them without a lease")

// kvImport is one run of `kv import`.
type kvImport struct {
	*cli.Context
	name string // of the file, for errors
	in   io.Reader
	done importedKeys

	options   keyfile.Options
	leased    string // --leased-keys
	converted bool   // from a code page, whose decoder replaces the bytes that it does not know
	window    int    // puts that are sent at once
}

// importedKeys is the JSON output of `kv import`. A key counts as often as the file has it.
type importedKeys struct {
	Keys    uint64 `json:"keys"`
	Bytes   uint64 `json:"bytes"`            // of keys and values
	Leased  uint64 `json:"leased"`           // keys that had a lease, and have none now
	Skipped uint64 `json:"skipped,omitzero"` // keys that had a lease, and are not among Keys
	Partial string `json:"partial,omitzero"` // why the file looks like a part of an export
	DryRun  bool   `json:"dry_run,omitzero"`
}

func kvImportCommand(cc *cli.Context) *cobra.Command {
	var encoding, leased string
	var options keyfile.Options
	var dryRun *bool
	cmd := &cobra.Command{
		Use:   "import FILE",
		Short: "Import keys and values from a file",
		Long: "Import keys and values from FILE, or from standard input if FILE is -. The input can be JSON Lines, " +
			"CSV with key and value columns, or the output of `kv scan -o json` or `etcdctl get -w json`. Existing " +
			"keys are overwritten. If a key appears more than once, the last value wins.\n\n" +
			"A file is validated before its first key is written. From a pipe, the import writes keys until it " +
			"reaches an invalid line. A truncated export is an error, and so is a key that had a lease or a TTL, " +
			"unless you pass --leased-keys. The import is not atomic, and you can safely run it again. To validate " +
			"the input without connecting to a cluster, pass --dry-run." + cli.KeyHelp,
		Example: `  kiloraft kv import users.csv --dry-run
  etcdctl get --prefix /config/ -w json | kiloraft kv import -`,
		Args: cli.ArgumentNames(1, "FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := checkImportOptions(options); err != nil {
				return err
			}
			m := &kvImport{Context: cc, name: "standard input", options: options, leased: leased, window: 1}
			m.done.DryRun = *dryRun
			m.in = cc.Stdin
			if args[0] != "-" {
				f, err := os.Open(cc.Path(args[0]))
				if err != nil {
					return err
				}
				defer f.Close()
				m.name, m.in, m.options.IsCSV = f.Name(), f, isNamedCSV(f.Name())
			}
			if err := m.setEncoding(encoding); err != nil {
				return err
			}
			if *dryRun {
				return m.run(cmd.Context(), nil)
			}
			if err := m.validate(cmd.Context()); err != nil {
				return err
			}
			return withClient(cmd.Context(), cc, "import", m.run)
		},
	}
	cmd.Flags().Var(cli.WordFlag(&encoding), "encoding",
		"`NAME` of the file's character encoding, such as windows-1252 or utf-16le; not needed for UTF-8, or if the "+
			"file has a byte order mark")
	cmd.Flags().Var(cli.WordFlag(&options.Base64), "base64",
		"`WHICH` fields are base64-encoded: none, values (as in Consul exports) or all (keys and values); required "+
			"if the file is ambiguous")
	cmd.Flags().Var(cli.WordFlag(&options.Escapes), "escapes",
		"`KIND` of escaping in the file: none or kiloraft (as written by \"kv export\"); required if the file is "+
			"ambiguous")
	cmd.Flags().Var(&cli.ChoiceFlag{Value: &options.Quotes, Choices: []string{keyfile.CSV, keyfile.None}}, "quotes",
		"`KIND` of quoting in the file: csv (quotes enclose cells) or none (quotes are data); required if the file "+
			"is ambiguous")
	cmd.Flags().BoolVar(&options.EmptyValues, "empty-values", false,
		"store an empty value for each JSON object that contains no value")
	cmd.Flags().Var(&cli.ChoiceFlag{Value: &leased, Choices: []string{skipLeased, permanentLeased}}, "leased-keys",
		"`ACTION` for keys that had a lease or a TTL: skip, or permanent to store them without one; required if "+
			"there are any")
	cmd.Flags().BoolVar(&options.AcceptPart, "partial", false, "import an export whose last record was removed")
	dryRun = cli.AddDryRunFlag(cmd)
	return cmd
}

func checkImportOptions(o keyfile.Options) error {
	switch {
	case !slices.Contains([]string{"", keyfile.None, keyfile.Values, keyfile.All}, o.Base64):
		return cli.Usagef("--base64 must be none, values or all, not %q", o.Base64)
	case !slices.Contains([]string{"", keyfile.None, keyfile.Kiloraft}, o.Escapes):
		return cli.Usagef("--escapes must be none or kiloraft, not %q", o.Escapes)
	}
	return nil
}

// validate makes a dry run of an input that can be read twice. It does not move the position in that.
func (m *kvImport) validate(ctx context.Context) error {
	f, ok := m.in.(*os.File)
	if !ok {
		return nil
	}
	info, statErr := f.Stat()
	start, err := f.Seek(0, io.SeekCurrent)
	if statErr != nil || err != nil || !info.Mode().IsRegular() {
		return nil
	}
	trial := *m
	trial.in, trial.done.DryRun = io.NewSectionReader(f, start, math.MaxInt64-start), true
	if err := trial.copy(ctx, nil); err != nil {
		return fmt.Errorf("%w; no key was written", err)
	}
	return nil
}

// setEncoding takes the value of --encoding.
func (m *kvImport) setEncoding(name string) error {
	if name == "" {
		return nil
	}
	encoding, err := htmlindex.Get(name)
	if err != nil {
		return cli.Usagef("--encoding: %q is not known; examples are windows-1252, latin2 and shift_jis", name)
	}
	// The decoder of UTF-8 would replace the bytes that package keyfile refuses.
	if canonical, _ := htmlindex.Name(encoding); canonical != "utf-8" {
		m.options.Encoding, m.converted = encoding, !strings.HasPrefix(canonical, "utf-")
	}
	return nil
}

// run writes nothing if c is nil.
func (m *kvImport) run(ctx context.Context, c *client.Client) error {
	if err := m.copy(ctx, c); err != nil {
		return err
	}
	verb, become := "imported", "have"
	if c == nil {
		verb, become = "would import", "would have"
	}
	if m.done.Partial != "" {
		m.PrintMessage("warning: %s may be only a part of the data: %s", m.name, m.done.Partial)
	}
	if m.done.Leased > 0 {
		m.PrintMessage("keys that had a lease %s none, and do not expire: %s", become, words.Count(m.done.Leased))
	}
	if m.done.Skipped > 0 {
		m.PrintMessage("keys that had a lease are left out: %s", words.Count(m.done.Skipped))
	}
	return m.PrintLine(m.done, "%s %s", verb, amountText(m.done.Keys, m.done.Bytes))
}

func (m *kvImport) copy(ctx context.Context, c *client.Client) error {
	meter := m.StartMeter("reading " + m.name)
	defer meter.Stop()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	portions := make(chan *portion)
	go m.read(ctx, portions) // a pipe cannot be read with a context
	for {
		var p *portion
		select {
		case p = <-portions:
		case <-ctx.Done():
			return m.failed(ctx.Err(), "so far")
		}
		if err := m.write(ctx, c, p); err != nil {
			err = m.failed(err, fmt.Sprintf("before line %d", p.firstLine))
			return fmt.Errorf("%w, and perhaps some later ones", err)
		}
		m.done.Keys, m.done.Bytes, m.done.Leased = m.done.Keys+p.keys, m.done.Bytes+p.bytes, m.done.Leased+p.leased
		m.done.Skipped += p.skipped
		meter.Show(output.ProgressUpdate{Text: m.name + ": " + amountText(m.done.Keys, m.done.Bytes)})
		switch {
		case p.end == io.EOF:
			m.done.Partial = p.partial
			return nil
		case p.end != nil:
			return m.failed(p.end, "before it")
		}
	}
}

// failed adds to an error what has been written.
func (m *kvImport) failed(err error, when string) error {
	if m.done.DryRun {
		return fmt.Errorf("%s: %w", m.name, err)
	}
	return fmt.Errorf("%s: %w. Written %s: %s", m.name, err, when, words.Plural(m.done.Keys, "key"))
}

// read sends the portions of the file. The last one has an end.
func (m *kvImport) read(ctx context.Context, portions chan<- *portion) {
	p := &portion{}
	send := func() error {
		select {
		case portions <- p:
			p = &portion{}
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	options := m.options
	options.Partial = new(string)
	err := keyfile.Read(m.in, options, func(r keyfile.Record) error {
		if m.converted && (hasReplacement(r.Key) || hasReplacement(r.Value)) {
			return &keyfile.LineError{Line: r.Line, Err: errors.New("the text is not in the encoding of --encoding")}
		}
		switch {
		case r.Leased && m.leased == "":
			return &keyfile.LineError{Line: r.Line, Err: errLeased}
		case r.Leased && m.leased == skipLeased:
			p.skipped++
			return nil
		}
		p.add(r)
		if p.keys < portionKeysMax && p.bytes < portionBytesMax {
			return nil
		}
		return send()
	})
	p.end, p.partial = cmp.Or(err, io.EOF), *options.Partial
	_ = send() // nobody waits after the end of ctx
}

// hasReplacement reports whether text has the character that stands for an unknown one. What is no text was base64.
func hasReplacement(text []byte) bool {
	return utf8.Valid(text) && bytes.ContainsRune(text, utf8.RuneError)
}

// portion is records that are put at the same time. So it has only the last value of each key.
type portion struct {
	pairs []client.KeyValue
	lines []int          // of the pairs
	index map[string]int // of each key in pairs

	firstLine           int
	keys, bytes, leased uint64 // of all records
	skipped             uint64 // records beside those
	end                 error  // io.EOF, or what is wrong with the next record; nil: more portions follow
	partial             string // with io.EOF: see keyfile.Options.Partial
}

func (p *portion) add(r keyfile.Record) {
	if p.index == nil {
		p.index, p.firstLine = map[string]int{}, r.Line
	}
	p.keys++
	p.bytes += uint64(len(r.Key) + len(r.Value))
	if r.Leased {
		p.leased++
	}
	if i, ok := p.index[string(r.Key)]; ok {
		p.pairs[i].Value, p.lines[i] = r.Value, r.Line
		return
	}
	p.index[string(r.Key)] = len(p.pairs)
	p.pairs, p.lines = append(p.pairs, client.KeyValue{Key: r.Key, Value: r.Value}), append(p.lines, r.Line)
}

// write returns the first error. It does nothing if c is nil.
func (m *kvImport) write(ctx context.Context, c *client.Client, p *portion) error {
	for start := 0; c != nil && start < len(p.pairs); {
		pairs, began := p.pairs[start:min(start+m.window, len(p.pairs))], time.Now()
		_, errs := c.MultiPut(ctx, pairs)
		for i, err := range errs {
			if err != nil {
				err = fmt.Errorf("%s: %w", operationOn("put", pairs[i].Key), cli.WithoutOperation(err))
				return &keyfile.LineError{Line: p.lines[start+i], Err: err}
			}
		}
		start += len(pairs)
		m.window = nextWindow(m.window, len(pairs), time.Since(began), m.Global.Timeout)
	}
	return nil
}

// nextWindow keeps the puts that are sent at once well within their timeout. Under the rate of a prefix or a user the
// last put of a whole portion would wait for longer, in every run.
func nextWindow(window, sent int, took, timeout time.Duration) int {
	switch {
	case took > timeout/4:
		return max(sent/2, 1)
	case took < timeout/8:
		return max(window, min(2*sent, portionKeysMax))
	}
	return window
}
