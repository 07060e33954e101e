package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/bench"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/shard"
)

// leaseClient is the part of the client library that is about leases.
type leaseClient interface {
	Grant(ctx context.Context, ttl time.Duration, opts ...client.CallOption) (client.Lease, error)
	KeepAlive(ctx context.Context, id client.LeaseID) (client.Lease, error)
	Revoke(ctx context.Context, id client.LeaseID) error
	TimeToLive(ctx context.Context, id client.LeaseID) (client.Lease, error)
	LeaseKeys(ctx context.Context, id client.LeaseID) iter.Seq2[[]byte, error]
	Leases(ctx context.Context) iter.Seq2[client.Lease, error]
}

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
	State     string   `json:"state"` // alive, ending or revoked
	TTL       float64  `json:"ttl_seconds,omitzero"`
	Remaining float64  `json:"remaining_seconds"`
	Keys      []string `json:"keys,omitzero"`
	MoreKeys  bool     `json:"more_keys,omitzero"` // than --limit
}

func newLeaseRecord(l client.Lease) leaseRecord {
	r := leaseRecord{ID: l.ID.String(), State: "alive", TTL: l.TTL.Seconds(), Remaining: l.Remaining.Seconds()}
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
		return 0, usagef("TTL: %.40q must be a duration of at most 285 years, like 30s, 10m or 7d", text)
	}
	return ttl, nil
}

func (a *app) leaseGrantCommand() *cobra.Command {
	var lease leaseFlag
	cmd := &cobra.Command{
		Use:   "grant TTL",
		Short: "Create a lease",
		Long: "Create a lease, and print its ID. Keys that are written with `kiloraft kv put --lease ID` are deleted when it ends: when it is " +
			"revoked, or when nobody has kept it alive for TTL. A TTL below 2s becomes 2s. A file or a pipe gets the ID and nothing else.",
		Example: `  kiloraft lease grant 10m --id 7a
  kiloraft lease grant 30s`,
		Args: argumentNames(1, "TTL"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ttl, err := parseTTL(args[0])
			if err != nil {
				return err
			}
			return a.withClient(cmd.Context(), "lease grant", func(ctx context.Context, c kvClient) error {
				l, err := c.Grant(ctx, ttl, client.WithLease(lease.id))
				switch {
				case err != nil:
					return err
				case !a.isTerminal(a.stdout):
					return a.printLine(newLeaseRecord(l), "%v", l.ID)
				}
				return a.printLine(newLeaseRecord(l), "lease %v granted for %s", l.ID, durationText(l.TTL))
			})
		},
	}
	cmd.Flags().Var(&lease, "id", "give the lease this hexadecimal `ID`; without it the cluster chooses one")
	return cmd
}

// runOnLease returns the RunE of a command whose argument is the ID of a lease.
func (a *app) runOnLease(run func(context.Context, leaseClient, client.LeaseID) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		id, err := shard.ParseLeaseID(input.Clean(args[0]))
		if err != nil {
			return usagef("%v; `kiloraft lease list` shows the IDs", err)
		}
		return a.withClient(cmd.Context(), fmt.Sprintf("lease %s %v", cmd.Name(), id), func(ctx context.Context, c kvClient) error { return run(ctx, c, id) })
	}
}

func (a *app) leaseRevokeCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "revoke ID",
		Short: "End a lease and delete its keys",
		Long: "End a lease, and wait until its keys are deleted. If the command is interrupted or times out, the cluster goes on " +
			"deleting them. The exit code is 3 if there is no such lease.",
		Example: `  kiloraft lease revoke 7a
  kiloraft lease revoke 7a -o json`,
		Args: argumentNames(1, "ID"),
		RunE: a.runOnLease(func(ctx context.Context, c leaseClient, id client.LeaseID) error {
			if err := c.Revoke(ctx, id); err != nil {
				return err
			}
			return a.printLine(leaseRecord{ID: id.String(), State: "revoked"}, "lease %v revoked", id)
		}),
	}
}

func (a *app) leaseKeepAliveCommand() *cobra.Command {
	var once bool
	cmd := &cobra.Command{
		Use:   "keep-alive ID",
		Short: "Keep a lease from expiring",
		Long: "Keep a lease from expiring, until Ctrl-C. It is renewed three times per TTL, and each time a line is printed, also with " +
			"-o json. The exit code is 3 if the lease has ended, and 1 if the cluster does not answer for --timeout.",
		Example: `  kiloraft lease keep-alive 7a
  kiloraft lease keep-alive 7a --once`,
		Args: argumentNames(1, "ID"),
		RunE: a.runOnLease(func(ctx context.Context, c leaseClient, id client.LeaseID) error {
			for {
				l, err := c.KeepAlive(ctx, id)
				switch {
				case ctx.Err() != nil && !once:
					return nil
				case err != nil:
				case a.global.output == "json":
					err = json.NewEncoder(a.stdout).Encode(newLeaseRecord(l))
				default:
					_, err = fmt.Fprintf(a.stdout, "lease %v kept alive for %s\n", id, durationText(l.TTL))
				}
				if err != nil || once || !bench.Sleep(ctx, l.TTL/3) {
					return err
				}
			}
		}),
	}
	cmd.Flags().BoolVar(&once, "once", false, "renew the lease once, and exit")
	return cmd
}

func (a *app) leaseListCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "List the leases",
		Long: "List the leases in order of ID. One that is ending has expired or was revoked, and its keys are being deleted. It stays " +
			"in the list while any shard is unavailable.",
		Example: `  kiloraft lease list
  kiloraft lease list -o json`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.withClient(cmd.Context(), "lease list", func(ctx context.Context, c kvClient) error {
				records := []leaseRecord{}
				for l, err := range c.Leases(ctx) {
					if err != nil {
						return err
					}
					records = append(records, newLeaseRecord(l))
				}
				return a.print(records, func(w io.Writer) error {
					return writeTable(w, []string{"LEASE", "STATE", "TTL", "REMAINING"}, convertAll(records, func(r leaseRecord) []string {
						return []string{r.ID, r.State, elapsedText(r.TTL), elapsedText(r.Remaining)}
					}))
				})
			})
		},
	}
}

func (a *app) leaseShowCommand() *cobra.Command {
	var limit uint
	cmd := &cobra.Command{
		Use:   "show ID",
		Short: "Show the remaining time and the keys of a lease",
		Long:  "Show the remaining time and the keys of a lease. The exit code is 3 if the lease has ended.",
		Example: `  kiloraft lease show 7a
  kiloraft lease show 7a --limit 0 -o json`,
		Args: argumentNames(1, "ID"),
		RunE: a.runOnLease(func(ctx context.Context, c leaseClient, id client.LeaseID) error {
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
			return a.print(r, r.writeDetails)
		}),
	}
	cmd.Flags().UintVar(&limit, "limit", 1000, "list at most `N` keys; 0 is no limit")
	return cmd
}

func (r *leaseRecord) writeDetails(w io.Writer) error {
	count := commas(uint64(len(r.Keys)))
	if r.MoreKeys {
		count = "more than " + count + " (--limit)"
	}
	keys := strings.Join(append([]string{count}, r.Keys...), "\n  ")
	_, err := fmt.Fprintf(w, "lease      %s\nremaining  %s of %s\nkeys       %s\n", r.ID, elapsedText(r.Remaining), elapsedText(r.TTL), keys)
	return err
}
