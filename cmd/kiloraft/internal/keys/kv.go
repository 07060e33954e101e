package keys

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

func kvPutCommand(cc *cli.Context) *cobra.Command {
	var put putFlags
	cmd := &cobra.Command{
		Use:   "put KEY VALUE",
		Short: "Set the value of a key",
		Long:  "Set the value of a key and print the revision of the write." + cli.KeyHelp,
		Example: `  kiloraft kv put hello world
  echo 'a long text' | kiloraft kv put notes/1 --value-file -`,
		Args:        cli.ArgumentNames(1, "KEY", "VALUE"),
		Annotations: map[string]string{cli.ValueAnnotation: "VALUE"},
		RunE: func(cmd *cobra.Command, args []string) error {
			key, err := cli.ParseKey(args[0])
			if err != nil {
				return err
			}
			value, expiry, err := put.read(cmd, cc, args[1:])
			if err != nil {
				return err
			}
			return withClient(cmd.Context(), cc, operationOn("put", key), func(ctx context.Context, c *client.Client) error {
				r, err := c.Put(ctx, key, value, expiry)
				if err != nil {
					return err
				}
				return printWrite(cc, key, r)
			})
		},
	}
	put.add(cmd, cc)
	return cmd
}

// putFlags are the flags of a put or an append.
type putFlags struct {
	valueFile, ttl string
	lease          leaseFlag
}

func (f *putFlags) add(cmd *cobra.Command, cc *cli.Context) {
	cmd.Flags().Var(cc.PathFlag(&f.valueFile), "value-file", "read the value from `FILE` (- for standard input)")
	cmd.Flags().Var(&f.lease, "lease",
		"attach the key to the lease with this `ID`; the key is deleted when the lease expires or is revoked")
	cmd.Flags().StringVar(&f.ttl, "ttl", "", "delete the key after `DURATION`; the key may expire up to 2s or 2% late")
}

// read returns the value and the option of the write. args has the value, or is empty.
func (f *putFlags) read(cmd *cobra.Command, cc *cli.Context, args []string) ([]byte, client.CallOption, error) {
	expiry, err := expiryOption(cmd, f.ttl, f.lease.id)
	if err != nil {
		return nil, nil, err
	}
	value, err := readValue(cmd.Context(), cc, args, f.valueFile)
	return value, expiry, err
}

// expiryOption returns the option of a put or an add for --ttl or --lease.
func expiryOption(cmd *cobra.Command, text string, lease client.LeaseID) (client.CallOption, error) {
	if !cmd.Flags().Changed("ttl") {
		return client.WithLease(lease), nil
	}
	if lease != 0 {
		return nil, cli.Usagef("pass --ttl or --lease, not both")
	}
	ttl, err := parseTTL(text)
	if err != nil || ttl < client.LeaseTTLMin {
		return nil, cli.Usagef("--ttl: %.40q must be a duration from %v to 250 years, like 30s, 10m or 7d; "+
			"leave it out for a key that does not expire", text, client.LeaseTTLMin)
	}
	return client.WithTTL(ttl), nil
}

// readValue returns the value of a put, which is an argument or the content of a file.
func readValue(ctx context.Context, cc *cli.Context, args []string, file string) ([]byte, error) {
	switch {
	case len(args) == 1 && file == "":
		return []byte(args[0]), nil
	case len(args) == 1:
		return nil, cli.Usagef("pass VALUE or --value-file, not both")
	case file == "":
		return nil, cli.Usagef("VALUE is missing")
	}
	// Up to twice the limit is read, so that the usual error of the client library names the length
	// of a value that is a little too long.
	const maxRead = 2 * shard.ValueBytesMax
	value, err := readInput(ctx, cc, file, maxRead+1)
	if err != nil {
		return nil, fmt.Errorf("--value-file: %w", err)
	}
	if len(value) > maxRead {
		return nil, fmt.Errorf("--value-file %s: the value has more than %s bytes, the limit is %s", file, words.Count(maxRead), words.Count(shard.ValueBytesMax))
	}
	return value, nil
}

// readInput returns the content of a file, or of standard input if file is "-". It reads at most max
// bytes: an endless file must not fill the memory.
func readInput(ctx context.Context, cc *cli.Context, file string, max int64) ([]byte, error) {
	in := cc.Stdin
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		in = f
	}
	type result struct {
		content []byte
		err     error
	}
	read := make(chan result, 1)
	go func() { // a terminal cannot be read with a context
		content, err := io.ReadAll(io.LimitReader(in, max))
		read <- result{content, err}
	}()
	select {
	case r := <-read:
		return r.content, r.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func kvGetCommand(cc *cli.Context) *cobra.Command {
	var at revisionFlag
	cmd := &cobra.Command{
		Use:   "get KEY",
		Short: "Get the value of a key",
		Long: "Print the latest value of a key, or its value at a given revision. When the output is a file or " +
			"pipe, the command writes only the raw value. On a terminal, it adds a trailing newline and escapes " +
			"nonprintable bytes as \\xNN. The exit code is 3 if the key does not exist." + cli.KeyHelp,
		Example: `  kiloraft kv get hello
  kiloraft kv get hello >file`,
		Args:        cli.ArgumentNames(1, "KEY"),
		Annotations: map[string]string{cli.PrefixAnnotation: "kv scan"},
		RunE: func(cmd *cobra.Command, args []string) error {
			key, err := cli.ParseKey(args[0])
			if err != nil {
				return err
			}
			if err := at.check(); err != nil {
				return err
			}
			return withClient(cmd.Context(), cc, operationOn("get", key), func(ctx context.Context, c *client.Client) error {
				kv, err := at.get(ctx, c, key)
				at.reportSeen(cc)
				if err != nil {
					return at.explain(cli.WithoutOperation(err))
				}
				kv.Key = key
				return cc.Print(newKeyValueRecord(kv), func(w io.Writer) error {
					value := kv.Value
					if cc.IsTerminal(w) {
						value = []byte(strings.TrimSuffix(visibleText(value, "\n\t"), "\n") + "\n")
					}
					_, err := w.Write(value)
					return err
				})
			})
		},
	}
	at.addTo(cmd)
	return cmd
}

func kvDelCommand(cc *cli.Context) *cobra.Command {
	return &cobra.Command{
		Use:   "del KEY",
		Short: "Delete a key",
		Long: "Delete a key and print the revision of the deletion. Deleting a key that does not exist is not an " +
			"error." + cli.KeyHelp,
		Example: `  kiloraft kv del hello
  kiloraft kv del 'bytes\x00\xff' -o json`,
		Args:        cli.ArgumentNames(1, "KEY"),
		Annotations: map[string]string{cli.PrefixAnnotation: "kv del-range"},
		RunE: func(cmd *cobra.Command, args []string) error {
			key, err := cli.ParseKey(args[0])
			if err != nil {
				return err
			}
			return withClient(cmd.Context(), cc, operationOn("del", key), func(ctx context.Context, c *client.Client) error {
				r, err := c.Delete(ctx, key)
				if err != nil {
					return err
				}
				if wasMissing(ctx, c, key, r) {
					cc.PrintMessage("kiloraft: key %s does not exist; nothing was deleted", quoted(key))
				}
				return printWrite(cc, key, r)
			})
		},
	}
}

// missingCheckTimeout bounds how long wasMissing delays a delete that has already succeeded.
const missingCheckTimeout = time.Second

// wasMissing reports whether a key had no value just before the revision of its delete, whose response does not say.
// It returns false if the read fails, as it does for a user who may only write. A conditional delete would deny that
// user the delete itself.
func wasMissing(ctx context.Context, c *client.Client, key []byte, deleted shard.Revision) bool {
	ctx, cancel := context.WithTimeout(ctx, missingCheckTimeout)
	defer cancel()
	_, err := c.GetAt(ctx, key, deleted-1)
	return errors.Is(err, client.ErrNotFound)
}

// withClient calls do with a client for keys and values. --timeout is for each answer of the
// cluster: what do writes may be read slowly. Errors begin with operation.
func withClient(ctx context.Context, cc *cli.Context, operation string, do func(context.Context, *client.Client) error) error {
	t, err := cc.Target()
	if err != nil {
		return err
	}
	c, err := cc.OpenClient(ctx, t)
	if err != nil {
		return &cli.OperationError{Operation: operation, Err: err}
	}
	err = do(ctx, c)
	if closeErr := c.Close(); err == nil {
		err = closeErr
	}
	var usage *cli.UsageError
	if err == nil || errors.As(err, &usage) {
		return err
	}
	return &cli.OperationError{Operation: operation, Err: cli.WithoutOperation(err)}
}

// operationOn returns the start of errors about an operation on a key: put "user/17".
func operationOn(operation string, key []byte) string {
	return operation + " " + quoted(key)
}

// quoted returns a key for a message: abbreviated, and in quotes.
func quoted(key []byte) string { return `"` + shard.AbbreviateUserKey(key, 100) + `"` }

// writeRecord is the JSON output of a write.
type writeRecord struct {
	Key      string         `json:"key"`
	Revision shard.Revision `json:"revision"`
}

func printWrite(cc *cli.Context, key []byte, r shard.Revision) error {
	return cc.PrintLine(writeRecord{shard.FormatUserKey(key), r}, "revision %d", r)
}

// keyValueRecord is a key and its value as JSON. It has ValueBase64 in place of Value if the value
// is not UTF-8.
type keyValueRecord struct {
	Key         string         `json:"key"`
	Value       *string        `json:"value,omitempty"`
	ValueBase64 *string        `json:"value_base64,omitempty"`
	Revision    shard.Revision `json:"revision"`

	CreateRevision shard.Revision `json:"create_revision,omitzero"`
	Version        uint64         `json:"version,omitzero"`
	Lease          string         `json:"lease,omitzero"`
}

func newKeyValueRecord(kv client.KeyValue) keyValueRecord {
	r := keyValueRecord{Key: shard.FormatUserKey(kv.Key), Revision: kv.Revision, CreateRevision: kv.CreateRevision, Version: kv.Version}
	if kv.Lease != 0 {
		r.Lease = kv.Lease.String()
	}
	if utf8.Valid(kv.Value) {
		text := string(kv.Value)
		r.Value = &text
	} else {
		encoded := base64.StdEncoding.EncodeToString(kv.Value)
		r.ValueBase64 = &encoded
	}
	return r
}

// visibleText returns a value for people: bytes that they cannot see, or that could upset a
// terminal, are written \xNN. It keeps the characters in kept.
func visibleText(value []byte, kept string) string {
	var s strings.Builder
	for len(value) > 0 {
		r, size := utf8.DecodeRune(value)
		if r >= ' ' && r <= '~' || strings.ContainsRune(kept, r) {
			s.WriteRune(r)
		} else {
			s.WriteString(shard.FormatUserKey(value[:size]))
		}
		value = value[size:]
	}
	return s.String()
}

// revisionFlag is the revision of a write. It is 0 if the flag is not given.
type revisionFlag struct {
	revision   shard.Revision
	anyReplica bool // reads only, like the rest
	stale      bool
	seen       shard.Revision // by a stale read
}

func (f *revisionFlag) String() string {
	if f.revision == 0 {
		return ""
	}
	return output.Decimal(uint64(f.revision))
}

func (f *revisionFlag) Type() string { return "revision" }

func (f *revisionFlag) Set(s string) (err error) {
	f.revision, err = cli.ParseRevision(s)
	return err
}

// addTo adds --revision, --any-replica and --stale to a command that reads.
func (f *revisionFlag) addTo(cmd *cobra.Command) {
	cmd.Flags().Var(f, "revision", "read as of revision `R`")
	cmd.Flags().BoolVar(&f.anyReplica, "any-replica", false,
		"allow any replica to serve the read, not only the leader; requires --revision")
	cmd.Flags().BoolVar(&f.stale, "stale", false,
		"read from the nearest replica, which may be out of date, and print its revision to standard error")
}

// check refuses --any-replica without --revision: the latest state is the leader's.
func (f *revisionFlag) check() error {
	if f.anyReplica && f.revision == 0 && !f.stale {
		return cli.Usagef("--any-replica is for reads at a revision: pass --revision too")
	}
	return nil
}

// get reads the value at the revision, or the latest one without a revision.
func (f *revisionFlag) get(ctx context.Context, c *client.Client, key []byte) (client.KeyValue, error) {
	switch {
	case f.stale && f.revision == 0:
		return c.Get(ctx, key, client.Stale(), client.ReportRevision(&f.seen))
	case f.stale:
		return c.GetAt(ctx, key, f.revision, client.Stale(), client.ReportRevision(&f.seen))
	case f.revision == 0:
		return c.Get(ctx, key)
	case f.anyReplica:
		return c.GetAt(ctx, key, f.revision, client.AnyReplica())
	}
	return c.GetAt(ctx, key, f.revision)
}

// reportSeen prints the revision of a stale read, which may have found nothing.
func (f *revisionFlag) reportSeen(cc *cli.Context) {
	if f.seen != 0 {
		_, _ = fmt.Fprintf(cc.Stderr, "read at revision %d\n", f.seen)
	}
}

const retentionHint = "(the setting kv.retention says how long old versions are kept, unless a client compacts them)"

// explain adds the flag and the next step to an error about the revision.
func (f *revisionFlag) explain(err error) error {
	switch {
	case f.revision == 0 && errors.Is(err, shard.ErrCompacted):
		return fmt.Errorf("%w; that happened during the read: repeat it, or read in parts %s", err, retentionHint)
	case f.revision == 0:
	case errors.Is(err, shard.ErrFutureRevision):
		return fmt.Errorf("--revision %d: %w; `kiloraft status` shows the newest", f.revision, err)
	case errors.Is(err, shard.ErrCompacted):
		return fmt.Errorf("--revision %d: %w; read at a newer one %s", f.revision, err, retentionHint)
	}
	return err
}
