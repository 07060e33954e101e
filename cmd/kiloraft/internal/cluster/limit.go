package cluster

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/syntax"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

func limitSetCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set (PREFIX | --for-user NAME) [--keys N] [--bytes SIZE] [--rate N]",
		Short: "Set a quota or rate limit for a prefix, or a rate limit for a user",
		Long: "Limit the key count, size or request rate of a prefix, or the request rate of a user. When a prefix " +
			"reaches its quota, new keys are rejected, but reads and deletes still succeed. Each node enforces " +
			"rate limits independently. If prefixes are nested, all of their limits apply.\n\n" +
			"Omit a flag to leave its limit unchanged, or set it to 0 to remove that limit. Shards are split at " +
			"both ends of the prefix so that the prefix does not share a shard with other keys.",
		Example: `  kiloraft limit set /registry/events/ --bytes 2GiB --rate 500
  kiloraft limit set --for-user batch --rate 100`,
		Args: cli.ArgumentNames(0, "PREFIX"),
	}
	keys, size, rate := boundFlag{parse: input.ParseCount}, boundFlag{parse: input.ParseSize}, boundFlag{parse: input.ParseRequestRate}
	cmd.Flags().Var(&keys, "keys", "allow at most `N` keys, such as 5000 or 2M")
	cmd.Flags().Var(&size, "bytes", "maximum total `SIZE` of the keys and their latest values, such as 512MiB")
	cmd.Flags().Var(&rate, "rate", "allow at most `N` requests per second on each node")
	parseTarget := addTargetFlag(cmd)
	dryRun := cli.AddDryRunFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		target, err := parseTarget(args)
		switch {
		case err != nil:
			return err
		case target.User != "" && (keys.value != nil || size.value != nil):
			return cli.Usagef("a user can only have a --rate; --keys and --bytes apply only to prefixes")
		case keys.value == nil && size.value == nil && rate.value == nil:
			return cli.Usagef("no limit was specified: pass --rate, or for a prefix --keys or --bytes")
		case rate.value != nil && *rate.value > limits.RateMax:
			return cli.Usagef("--rate is %s, but the maximum is %s", words.Count(*rate.value),
				words.Count(limits.RateMax))
		}
		request := &kiloraftpb.SetLimitRequest{Prefix: []byte(target.Prefix), User: target.User, Keys: keys.value, Bytes: size.value, Rate: rate.value, DryRun: *dryRun}
		return cc.RunOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
			response, err := connection.CallAdmin(ctx, c, kiloraftpb.AdminClient.SetLimit, request)
			if err != nil {
				return err
			}
			warnIfIneffective(ctx, cc, c, target)
			return printSetLimit(cc, response, *dryRun)
		})(cmd, args)
	}
	return cmd
}

// warnIfIneffective warns of a limit that is valid, and probably holds nobody back.
func warnIfIneffective(ctx context.Context, cc *cli.Context, c *connection.Conn, target limits.Target) {
	if stem, isPattern := strings.CutSuffix(target.Prefix, "*"); isPattern && stem != "" {
		cc.PrintMessage("kiloraft: warning: a prefix is not a pattern, so the limit applies only to keys with a literal *; did you mean %s?", limits.Target{Prefix: stem}.Argument())
	}
	if target.User == "" {
		return
	}
	if r, err := connection.ReadAuth(ctx, c, etcdpb.AuthClient.AuthStatus, &etcdpb.AuthStatusRequest{}); err == nil && !r.GetEnabled() {
		cc.PrintMessage("kiloraft: warning: authentication is off, so requests have no user; the rate limit takes effect after `kiloraft auth enable`")
	}
}

func printSetLimit(cc *cli.Context, response *kiloraftpb.SetLimitResponse, dryRun bool) error {
	l := api.ToLimit(response.GetLimit())
	record := newLimitChange(l, response.GetBorders(), response.GetSilentNodes(), dryRun)
	text := fmt.Sprintf("%v is limited to %s", l.Target, boundsText(l))
	if dryRun {
		text = fmt.Sprintf("dry run: would limit %v to %s", l.Target, boundsText(l))
	}
	if previous := api.ToLimit(response.GetPrevious()); response.GetPrevious() != nil && previous != l {
		text += fmt.Sprintf(" (before: %s)", boundsText(previous))
	}
	return cc.PrintText(record, record.text(text, "the cluster now keeps the", "the cluster would keep the"))
}

func limitRemoveCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "remove (PREFIX | --for-user NAME)",
		SuggestFor: []string{"del", "delete", "rm", "unset"},
		Short:      "Remove the limit on a prefix or user",
		Long: "Remove the limit on a prefix or user. No keys are deleted. Placement can then merge shards across " +
			"both ends of the prefix, unless another limit requires a boundary there. The exit code is 3 if the " +
			"limit does not exist.",
		Example: `  kiloraft limit remove /registry/events/
  kiloraft limit remove --for-user batch`,
		Args: cli.ArgumentNames(0, "PREFIX"),
	}
	parseTarget := addTargetFlag(cmd)
	keepBorders := cmd.Flags().Bool("keep-borders", false,
		"keep the shard boundaries at both ends of the prefix, so that placement does not merge across them")
	dryRun := cli.AddDryRunFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		target, err := parseTarget(args)
		if err != nil {
			return err
		}
		request := &kiloraftpb.RemoveLimitRequest{Prefix: []byte(target.Prefix), User: target.User, KeepBorders: *keepBorders, DryRun: *dryRun}
		return cc.RunOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
			response, err := connection.CallAdmin(ctx, c, kiloraftpb.AdminClient.RemoveLimit, request)
			switch {
			case err != nil:
				return err
			case response.GetRemoved() == nil:
				return cli.NotFoundf("%v has no limit; see `kiloraft limit list`", target)
			}
			l := api.ToLimit(response.GetRemoved())
			record := newLimitChange(l, response.GetBorders(), response.GetSilentNodes(), *dryRun)
			verb := "removed"
			if *dryRun {
				verb = "dry run: would remove"
			}
			text := fmt.Sprintf("%s the limit of %v: %s", verb, l.Target, boundsText(l))
			return cc.PrintText(record, record.text(text, "placement may remove the", "placement could then remove the"))
		})(cmd, args)
	}
	return cmd
}

// addTargetFlag adds --for-user; --user is who calls. It returns the function that reads the target from that flag or the argument.
func addTargetFlag(cmd *cobra.Command) func(args []string) (limits.Target, error) {
	user := cmd.Flags().String("for-user", "", "select the limit for user `NAME` instead of for PREFIX")
	return func(args []string) (target limits.Target, err error) {
		var text []byte
		switch forUser := cmd.Flags().Changed("for-user"); {
		case forUser && len(args) > 0:
			return target, cli.Usagef("pass PREFIX or --for-user, not both")
		case forUser:
			if target.User, err = cli.ParseName("--for-user", *user); err == nil {
				text, err = cli.ParseKey(target.User)
				target.User = string(text)
			}
		case len(args) == 0 && cmd.Flags().Changed("user"):
			return target,
				cli.Usagef("PREFIX or --for-user is missing; --user only sets the user that runs the command")
		case len(args) == 0:
			return target, cli.Usagef("PREFIX or --for-user is missing")
		default:
			text, err = cli.ParseKey(args[0])
			target.Prefix = string(text)
		}
		if err != nil {
			return target, err
		}
		if err := target.Check(); err != nil {
			return target, cli.Usagef("%v", err)
		}
		return target, nil
	}
}

// boundFlag is a bound of a limit.
type boundFlag struct {
	parse func(string) (int64, error)
	value *uint64 // nil: the flag is not given
}

func (f *boundFlag) Type() string { return "bound" }

func (f *boundFlag) String() string {
	if f.value == nil {
		return ""
	}
	return strconv.FormatUint(*f.value, 10)
}

func (f *boundFlag) Set(text string) error {
	n, err := syntax.ParseBound(text, f.parse)
	if err != nil {
		return cli.Usagef("%v", err)
	}
	f.value = &n
	return nil
}

// limitRecord is a limit as JSON. One of Prefix and User is empty. A bound of 0 is no bound.
type limitRecord struct {
	Prefix string `json:"prefix"`
	User   string `json:"user"`
	Keys   uint64 `json:"keys"`
	Bytes  uint64 `json:"bytes"`
	Rate   uint64 `json:"rate"`
}

func newLimitRecord(l limits.Limit) limitRecord {
	return limitRecord{Prefix: shard.FormatUserKey([]byte(l.Prefix)), User: l.User, Keys: l.Keys, Bytes: l.Bytes, Rate: l.Rate}
}

// limitChange is the JSON output of `limit set` and `limit remove`.
type limitChange struct {
	limitRecord
	Borders     []string `json:"borders"`      // that have become kept, or mergeable
	SilentNodes []uint64 `json:"silent_nodes"` // that have not confirmed the change
	DryRun      bool     `json:"dry_run"`
}

func newLimitChange(l limits.Limit, borders [][]byte, silent []uint64, dryRun bool) limitChange {
	return limitChange{newLimitRecord(l), output.ConvertAll(borders, shard.FormatUserKey), append([]uint64{}, silent...), dryRun}
}

// text returns the first line, and what else has happened. The line about borders begins with done, or in a dry run with planned.
func (r *limitChange) text(first, done, planned string) string {
	lines := []string{first}
	if r.DryRun {
		done = planned
	}
	switch len(r.Borders) {
	case 1:
		lines = append(lines, fmt.Sprintf(`%s shard boundary at "%s"`, done, r.Borders[0]))
	case 2:
		lines = append(lines, fmt.Sprintf(`%s shard boundaries at "%s" and "%s"`, done, r.Borders[0], r.Borders[1]))
	}
	if len(r.SilentNodes) > 0 {
		lines = append(lines, fmt.Sprintf("not confirmed by %s; a node applies the change as soon as it reaches the meta shard", words.IDs("node", r.SilentNodes)))
	}
	return strings.Join(lines, "\n") + "\n"
}

// boundsText returns "1,000 keys, 2.0 GiB and 500 requests per second on each node".
func boundsText(l limits.Limit) string {
	var bounds []string
	if l.Keys != 0 {
		bounds = append(bounds, words.Plural(l.Keys, "key"))
	}
	if l.Bytes != 0 {
		bounds = append(bounds, words.Size(l.Bytes))
	}
	if l.Rate != 0 {
		bounds = append(bounds, words.Plural(l.Rate, "request")+" per second on each node")
	}
	return words.Join(bounds, "and")
}
