package keys

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/replica/usage"
	"github.com/kiloraft/kiloraft/shard"
)

// usageRecord is the JSON output of `usage`.
type usageRecord struct {
	Exact    bool   `json:"exact"` // otherwise only the keys at the top are
	Revision uint64 `json:"revision"`
	prefixRecord
}

// prefixRecord is a kiloraftpb.PrefixUsage.
type prefixRecord struct {
	Prefix      string         `json:"prefix"`
	Keys        uint64         `json:"keys"`
	Bytes       uint64         `json:"bytes"`
	DirectKeys  uint64         `json:"direct_keys"`
	DirectBytes uint64         `json:"direct_bytes"`
	OtherKeys   uint64         `json:"other_keys"`
	OtherBytes  uint64         `json:"other_bytes"`
	Children    []prefixRecord `json:"children"`
}

func toPrefixRecord(u *pb.PrefixUsage) prefixRecord {
	return prefixRecord{shard.FormatUserKey(u.GetPrefix()), u.GetKeys(), u.GetBytes(), u.GetDirectKeys(), u.GetDirectBytes(),
		u.GetOtherKeys(), u.GetOtherBytes(), output.ConvertAll(u.GetChildren(), toPrefixRecord)}
}

type usageFlags struct {
	depth, top int
	separator  string
	exact      bool
}

func usageCommand(cc *cli.Context) *cobra.Command {
	var f usageFlags
	cmd := &cobra.Command{
		Use:   "usage [PREFIX]",
		Short: "Show key counts and sizes by prefix",
		Long: "Show the key count and size of a prefix, or of the entire keyspace, along with the largest prefixes " +
			"below it, similar to du. Sizes include keys and their latest values, but not history or " +
			"replication.\n\n" +
			"The total key count is always exact. Above " + words.Count(usage.SmallKeysMax) +
			" keys or 64 MiB, the other figures are estimates unless you pass --exact." + cli.KeyHelp,
		Example: `  kiloraft usage
  kiloraft usage /registry/ --depth 2 --exact`,
		Args: cli.ArgumentNames(0, "PREFIX"),
		RunE: func(cmd *cobra.Command, args []string) error {
			q, err := f.request(args)
			if err != nil {
				return err
			}
			return cc.WaitOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
				r, err := askUsage(ctx, cc, c, q, f.exact)
				if err != nil {
					return explainUsageError(err)
				}
				record := usageRecord{r.Exact, r.Revision, toPrefixRecord(r.Usage)}
				return cc.Print(record, record.writeText)
			})(cmd, args)
		},
	}
	flags := cmd.Flags()
	flags.IntVar(&f.depth, "depth", usage.DefaultDepth, "show `N` levels of prefixes (0 for the total only)")
	flags.IntVar(&f.top, "top", usage.DefaultTop, "show the `N` largest prefixes under each parent prefix")
	flags.StringVar(&f.separator, "separator", usage.DefaultSeparator,
		"`TEXT` that separates the levels of a key when grouping by prefix")
	flags.BoolVar(&f.exact, "exact", false, "read every key instead of estimating")
	return cmd
}

func (f *usageFlags) request(args []string) (q *pb.UsageRequest, err error) {
	q = &pb.UsageRequest{Depth: uint32(f.depth), Top: uint32(f.top)}
	if len(args) > 0 {
		if q.Prefix, err = cli.ParseKey(args[0]); err != nil {
			return nil, err
		}
	}
	if q.Separator, err = cli.ParseKey(f.separator); err != nil {
		return nil, fmt.Errorf("--separator: %w", err)
	}
	switch {
	case len(q.Prefix) > shard.KeyBytesMax:
		return nil, cli.Usagef("PREFIX has %s bytes, and no key has more than %s", words.Count(len(q.Prefix)), words.Count(shard.KeyBytesMax))
	case len(q.Separator) < 1 || len(q.Separator) > usage.SeparatorBytesMax:
		return nil, cli.Usagef("--separator: it has %d bytes and must have 1 to %d", len(q.Separator), usage.SeparatorBytesMax)
	case f.depth < 0 || f.depth > usage.DepthMax:
		return nil, cli.Usagef("--depth: it is %d and must be between 0 and %d", f.depth, usage.DepthMax)
	case f.top < 1 || f.top > usage.ListedMax:
		return nil, cli.Usagef("--top: it is %d and must be between 1 and %s", f.top, words.Count(usage.ListedMax))
	}
	return q, nil
}

// usageBusyPause is the wait before a refused page of a walk is asked for again.
const usageBusyPause = time.Second

// askUsage returns a complete answer. It begins with an estimate in any case: that is exact for a small prefix, and otherwise has the
// total for the progress.
func askUsage(ctx context.Context, cc *cli.Context, c *connection.Conn, q *pb.UsageRequest, exact bool) (*pb.UsageResponse, error) {
	progress := cc.NewProgress()
	progress.Restart("bytes", 0)
	progress.Delay()
	defer progress.Clear()
	var estimatedBytes uint64
	for {
		r, err := connection.CallCluster(ctx, c, pb.ClusterClient.Usage, q)
		switch {
		case errors.Is(err, shard.ErrBusy) && (q.Exact || len(q.Continuation) > 0): // the earlier calls may have used up a rate
			select {
			case <-time.After(usageBusyPause):
			case <-ctx.Done():
				return nil, err
			}
		case err != nil:
			return nil, err
		case len(r.Continuation) > 0:
			q.Continuation = r.Continuation
			progress.Show(output.ProgressUpdate{Text: "read " + words.Plural(r.Usage.GetKeys(), "key"), Done: r.Usage.GetBytes(), Total: estimatedBytes, Unit: "bytes"})
		case exact && !r.Exact && !q.Exact:
			q.Exact, estimatedBytes = true, r.Usage.GetBytes()
		default:
			if u := r.Usage; q.Depth == 0 && u != nil { // the node has taken that for its default
				u.Children, u.OtherKeys, u.OtherBytes = nil, u.Keys-u.DirectKeys, u.Bytes-u.DirectBytes
			}
			return r, nil
		}
	}
}

func explainUsageError(err error) error {
	if errors.Is(err, shard.ErrCompacted) {
		return fmt.Errorf("%w; the history was removed before all keys were read: ask for a longer prefix, or raise the setting kv.retention", err)
	}
	return err
}

func (r *usageRecord) writeText(w io.Writer) error {
	rows := r.appendRows([][]string{{"KEYS", "BYTES", "OF TOTAL", "PREFIX"}}, &r.prefixRecord, "")
	for column := range 3 {
		alignRight(rows, column)
	}
	var b strings.Builder
	for _, row := range rows { // no table: that would break a long prefix at its blanks
		b.WriteString(strings.Join(row, "  ") + "\n")
	}
	if r.Exact {
		fmt.Fprintf(&b, "exact, at revision %d\n", r.Revision)
	} else {
		b.WriteString("estimated, except for the total of keys; --exact reads every key\n")
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// appendRows appends the row of a prefix, and below it those that add up to it.
func (r *usageRecord) appendRows(rows [][]string, p *prefixRecord, indent string) [][]string {
	add := func(keys, bytes uint64, name string) {
		fraction := fmt.Sprintf("%.1f %%", 100*float64(bytes)/float64(max(r.Bytes, 1)))
		rows = append(rows, []string{words.Count(keys), words.Size(bytes), fraction, indent + name})
	}
	if p.Prefix == "" {
		add(p.Keys, p.Bytes, "(all keys)")
	} else {
		add(p.Keys, p.Bytes, p.Prefix)
	}
	if len(p.Children) == 0 {
		return rows
	}
	indent += "  "
	for i := range p.Children {
		rows = r.appendRows(rows, &p.Children[i], indent)
	}
	if p.OtherKeys > 0 {
		add(p.OtherKeys, p.OtherBytes, "(other prefixes)")
	}
	if p.DirectKeys > 0 {
		add(p.DirectKeys, p.DirectBytes, "(keys at this level)")
	}
	return rows
}

// alignRight pads the cells of a column, which are ASCII.
func alignRight(rows [][]string, column int) {
	width := 0
	for _, row := range rows {
		width = max(width, len(row[column]))
	}
	for _, row := range rows {
		row[column] = fmt.Sprintf("%*s", width, row[column])
	}
}
