package keys

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
)

type watchFlags struct {
	key, prefix    string
	from           revisionFlag
	previous, once bool
}

func watchCommand(cc *cli.Context) *cobra.Command {
	var f watchFlags
	cmd := &cobra.Command{
		Use:   "watch [START [END] | --prefix P | --key KEY]",
		Short: "Watch keys and print their changes in order",
		Long: "Watch the keys from START (inclusive) to END (exclusive) and print every put and delete until you " +
			"press Ctrl-C. If you do not specify START, --prefix or --key, all keys are watched.\n\n" +
			"Each event is printed once, in revision order. Each line contains the revision, the event type (put " +
			"or del), the key and the value, separated by tabs. With -o json, each line is a JSON object.\n\n" +
			"Without --from, a key that you read after the watch has started misses no write: each write is " +
			"either visible to the read or printed by the watch.\n\n" +
			"The --timeout flag applies only to starting the watch. If a shard in the range is unavailable, " +
			"the watch waits for it to recover." + cli.KeyHelp,
		Example: `  kiloraft watch --prefix user/
  kiloraft watch --key hello --from 1 --prev -o json`,
		Args: cli.ArgumentNames(0, "START", "END"),
		RunE: func(cmd *cobra.Command, args []string) error {
			o, err := f.options(args, cmd.Flags().Changed("key"))
			if err != nil {
				return err
			}
			return withClient(cmd.Context(), cc, "watch", func(ctx context.Context, c *client.Client) error {
				err := printWatch(ctx, cc, c, o, f.once)
				if compacted, ok := errors.AsType[*client.CompactedError](err); ok {
					return fmt.Errorf("%w; watch from now or with a later --from, and read the keys with `kiloraft kv scan` (the setting kv.retention says how long events are kept)", compacted)
				}
				if ctx.Err() != nil && !f.once {
					return nil // Ctrl-C is the usual end
				}
				return err
			})
		},
	}
	cmd.Flags().StringVar(&f.prefix, "prefix", "", "watch the keys with prefix `P`")
	cmd.Flags().StringVar(&f.key, "key", "", "watch a single `KEY`")
	cmd.Flags().Var(&f.from, "from", "start watching at `REVISION` (default: only new events)")
	cmd.Flags().BoolVar(&f.previous, "prev", false, "include the key's previous value, if any, in each event")
	cmd.Flags().BoolVar(&f.once, "once", false, "print the events up to the current revision and exit; requires --from")
	return cmd
}

func (f *watchFlags) options(args []string, oneKey bool) (client.WatchOptions, error) {
	r, err := scanRange(args, f.prefix)
	o := client.WatchOptions{Start: r.start, End: r.end, From: f.from.revision, Previous: f.previous, Fragments: true}
	switch {
	case err != nil:
	case f.once && o.From == 0:
		err = cli.Usagef("--once prints past events: pass --from too")
	case oneKey && (len(args) > 0 || f.prefix != ""):
		err = cli.Usagef("pass a range or --key, not both")
	case oneKey && f.key == "":
		err = cli.Usagef("--key: it is empty")
	case oneKey:
		o.Key, err = cli.ParseKey(f.key)
	case len(r.end) > 0 && bytes.Equal(r.start, r.end):
		err = cli.Usagef("the range is empty, because END is not part of it; --key watches one key")
	}
	return o, err
}

// printWatch prints events until the watch fails or, with once, has reached the present.
func printWatch(ctx context.Context, cc *cli.Context, c *client.Client, o client.WatchOptions, once bool) error {
	w, err := c.Watch(ctx, o)
	if err != nil {
		return err
	}
	defer w.Close()
	var last client.Revision
	if once {
		if last, err = w.RequestProgress(ctx); err != nil {
			return err
		}
	} else if cc.IsTerminal(cc.Stderr) {
		cc.PrintMessage("watching from revision %d; Ctrl-C ends it", w.From())
	}
	out := bufio.NewWriter(cc.Stdout)
	for {
		res, err := w.Next()
		if err != nil {
			return err
		}
		for i := range res.Events {
			if err := writeEvent(cc, out, &res.Events[i]); err != nil {
				return err
			}
		}
		if err := out.Flush(); err != nil || once && res.Revision >= last && !res.Fragment {
			return err
		}
	}
}

func writeEvent(cc *cli.Context, w io.Writer, e *client.Event) error {
	if cc.AsJSON() {
		return json.NewEncoder(w).Encode(newEventRecord(e))
	}
	values := valueText(cc, e.Value)
	if e.Previous != nil {
		values += "\t" + valueText(cc, e.Previous.Value)
	}
	_, err := fmt.Fprintf(w, "%d\t%s\t%s\t%s\n", e.Revision, eventType(e), client.FormatKey(e.Key), values)
	return err
}

func eventType(e *client.Event) string {
	if e.Deleted {
		return "del"
	}
	return "put"
}

// eventRecord is an event as JSON.
type eventRecord struct {
	Type string `json:"type"`
	keyValueRecord
	Previous *eventRecord `json:"previous,omitzero"`
}

func newEventRecord(e *client.Event) *eventRecord {
	if e == nil {
		return nil
	}
	r := &eventRecord{Type: eventType(e), keyValueRecord: newKeyValueRecord(e.KeyValue), Previous: newEventRecord(e.Previous)}
	if e.Deleted {
		r.Value = nil
	}
	return r
}
