package keys

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/sharedlease"
)

// leaseFlag is the ID of a lease. It is 0 if the flag is not given.
type leaseFlag struct{ id client.LeaseID }

func (f *leaseFlag) Type() string { return "lease" }

func (f *leaseFlag) String() string {
	if f.id == 0 {
		return ""
	}
	return f.id.String()
}

func (f *leaseFlag) Set(s string) (err error) {
	f.id, err = shard.ParseLeaseID(input.Clean(s))
	return err
}

// leaseRecord is a lease as JSON. The ID is text: many readers of JSON round numbers of 63 bits.
type leaseRecord struct {
	ID        string   `json:"id"`
	State     string   `json:"state"`           // alive, ending or revoked
	Shared    bool     `json:"shared,omitzero"` // by keys that were put with a TTL
	TTL       float64  `json:"ttl_seconds,omitzero"`
	Remaining float64  `json:"remaining_seconds"`
	Keys      []string `json:"keys,omitzero"`
	MoreKeys  bool     `json:"more_keys,omitzero"` // than --limit
}

func newLeaseRecord(l client.Lease) leaseRecord {
	r := leaseRecord{ID: l.ID.String(), State: "alive", TTL: l.TTL.Seconds(), Remaining: l.Remaining.Seconds()}
	r.Shared = sharedlease.IsID(l.ID)
	if l.Ending {
		r.State = "ending"
	}
	return r
}

// parseTTL parses a duration, or a number of seconds as etcdctl takes it.
func parseTTL(text string) (time.Duration, error) {
	ttl, err := input.ParseDuration(text)
	if n, nErr := strconv.ParseUint(input.Digits(text), 10, 64); nErr == nil && n <= uint64(client.LeaseTTLMax/time.Second) {
		ttl, err = time.Duration(n)*time.Second, nil
	}
	if err != nil || ttl < 0 || ttl > client.LeaseTTLMax {
		return 0, cli.Usagef("TTL: %.40q must be a duration of at most 285 years, like 30s, 10m or 7d", text)
	}
	return ttl, nil
}

func leaseGrantCommand(cc *cli.Context) *cobra.Command {
	var lease leaseFlag
	cmd := &cobra.Command{
		Use:   "grant TTL",
		Short: "Create a lease",
		Long: "Create a lease and print its ID. To attach a key to the lease, use `kiloraft kv put --lease ID`. " +
			"Attached keys are deleted when the lease is revoked or expires. A lease expires if it is not renewed " +
			"within its TTL, and a TTL below 2s is raised to 2s. When the output is a file or pipe, only the ID is " +
			"printed.",
		Example: `  kiloraft lease grant 10m --id 7a
  kiloraft lease grant 30s`,
		Args: cli.ArgumentNames(1, "TTL"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ttl, err := parseTTL(args[0])
			if err != nil {
				return err
			}
			return withClient(cmd.Context(), cc, "lease grant", func(ctx context.Context, c *client.Client) error {
				l, err := c.Grant(ctx, ttl, client.WithLease(lease.id))
				switch {
				case err != nil:
					return err
				case !cc.IsTerminal(cc.Stdout):
					return cc.PrintLine(newLeaseRecord(l), "%v", l.ID)
				}
				return cc.PrintLine(newLeaseRecord(l), "lease %v granted for %s", l.ID, words.Duration(l.TTL))
			})
		},
	}
	cmd.Flags().Var(&lease, "id", "hexadecimal `ID` for the new lease (default: assigned by the cluster)")
	return cmd
}

// runOnLease returns the RunE of a command whose argument is the ID of a lease.
func runOnLease(cc *cli.Context, run func(context.Context, *client.Client, client.LeaseID) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		id, err := shard.ParseLeaseID(input.Clean(args[0]))
		if err != nil {
			return cli.Usagef("%v; `kiloraft lease list` shows the IDs", err)
		}
		return withClient(cmd.Context(), cc, fmt.Sprintf("lease %s %v", cmd.Name(), id), func(ctx context.Context, c *client.Client) error { return run(ctx, c, id) })
	}
}

func leaseRevokeCommand(cc *cli.Context) *cobra.Command {
	return &cobra.Command{
		Use:   "revoke ID",
		Short: "Revoke a lease and delete its keys",
		Long: "Revoke a lease and wait until its keys are deleted. If the command is interrupted or times out, the " +
			"cluster continues to delete the keys. The exit code is 3 if the lease does not exist.\n\n" +
			"You need write permission on all of the lease's keys. Keys that were put with --ttl share a lease, " +
			"which cannot be revoked. To remove such a key, use `kiloraft kv del`.",
		Example: `  kiloraft lease revoke 7a
  kiloraft lease revoke 7a -o json`,
		Args: cli.ArgumentNames(1, "ID"),
		RunE: runOnLease(cc, func(ctx context.Context, c *client.Client, id client.LeaseID) error {
			if err := c.Revoke(ctx, id); err != nil {
				return err
			}
			return cc.PrintLine(leaseRecord{ID: id.String(), State: "revoked"}, "lease %v revoked", id)
		}),
	}
}

func leaseKeepAliveCommand(cc *cli.Context) *cobra.Command {
	var once bool
	cmd := &cobra.Command{
		Use:   "keep-alive ID",
		Short: "Renew a lease periodically to keep it alive",
		Long: "Keep a lease alive until you press Ctrl-C. The command renews the lease three times per TTL and " +
			"prints one line for each renewal, even with -o json. The exit code is 3 if the lease has expired or " +
			"been revoked, and 1 if the cluster does not respond within --timeout.\n\n" +
			"You need write permission on all of the lease's keys. Keys that were put with --ttl share a lease, " +
			"which cannot be renewed. To extend the TTL of such a key, put it again.",
		Example: `  kiloraft lease keep-alive 7a
  kiloraft lease keep-alive 7a --once`,
		Args: cli.ArgumentNames(1, "ID"),
		RunE: runOnLease(cc, func(ctx context.Context, c *client.Client, id client.LeaseID) error {
			for {
				l, err := c.KeepAlive(ctx, id)
				switch {
				case ctx.Err() != nil && !once:
					return nil
				case err != nil:
				case cc.AsJSON():
					err = json.NewEncoder(cc.Stdout).Encode(newLeaseRecord(l))
				default:
					_, err = fmt.Fprintf(cc.Stdout, "lease %v kept alive for %s\n", id, words.Duration(l.TTL))
				}
				if err != nil || once || !bench.Sleep(ctx, l.TTL/3) {
					return err
				}
			}
		}),
	}
	cmd.Flags().BoolVar(&once, "once", false, "renew the lease once and exit")
	return cmd
}

func leaseListCommand(cc *cli.Context) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "List all leases",
		Long: "List all leases, ordered by ID. A lease shown as \"ending\" has expired or been revoked, and its " +
			"keys are being deleted. Such a lease remains in the list for as long as any shard is unavailable. " +
			"A shared lease holds unrelated keys that were put with --ttl, and cannot be revoked or renewed.",
		Example: `  kiloraft lease list
  kiloraft lease list -o json`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return withClient(cmd.Context(), cc, "lease list", func(ctx context.Context, c *client.Client) error {
				records := []leaseRecord{}
				for l, err := range c.Leases(ctx) {
					if err != nil {
						return err
					}
					records = append(records, newLeaseRecord(l))
				}
				return cc.Print(records, func(w io.Writer) error {
					columns := []string{"LEASE", "STATE", "TTL", "REMAINING", "SHARED"}
					return output.WriteTable(w, columns, output.ConvertAll(records, func(r leaseRecord) []string {
						shared := "no"
						if r.Shared {
							shared = "yes"
						}
						return []string{r.ID, r.State, words.Elapsed(r.TTL), words.Elapsed(r.Remaining), shared}
					}))
				})
			})
		},
	}
}

func leaseShowCommand(cc *cli.Context) *cobra.Command {
	var limit uint
	cmd := &cobra.Command{
		Use:   "show ID",
		Short: "Show a lease's remaining TTL and attached keys",
		Long: "Show a lease's remaining TTL and attached keys. The exit code is 3 if the lease has expired or " +
			"been revoked.",
		Example: `  kiloraft lease show 7a
  kiloraft lease show 7a --limit 0 -o json`,
		Args: cli.ArgumentNames(1, "ID"),
		RunE: runOnLease(cc, func(ctx context.Context, c *client.Client, id client.LeaseID) error {
			l, err := c.TimeToLive(ctx, id)
			if err != nil {
				return err
			}
			r := newLeaseRecord(l)
			r.Keys = []string{}
			for key, err := range c.LeaseKeys(ctx, id) {
				if err != nil {
					return err
				}
				if r.MoreKeys = limit > 0 && uint(len(r.Keys)) == limit; r.MoreKeys {
					break
				}
				r.Keys = append(r.Keys, shard.FormatUserKey(key))
			}
			return cc.Print(r, r.writeDetails)
		}),
	}
	cmd.Flags().UintVar(&limit, "limit", 1000, "list at most `N` keys (0 for no limit)")
	return cmd
}

func (r *leaseRecord) writeDetails(w io.Writer) error {
	count := words.Count(len(r.Keys))
	if r.MoreKeys {
		count = "more than " + count + " (--limit)"
	}
	keys := strings.Join(append([]string{count}, r.Keys...), "\n  ")
	_, err := fmt.Fprintf(w, "lease      %s\nremaining  %s of %s\nkeys       %s\n", r.ID, words.Elapsed(r.Remaining), words.Elapsed(r.TTL), keys)
	if err == nil && r.Shared {
		_, err = fmt.Fprintln(w, "shared     by unrelated keys with a --ttl; it cannot be revoked or renewed")
	}
	return err
}
