package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api/describe/upgrade"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/syntax"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
)

// pinRecord is a pin as JSON.
type pinRecord struct {
	Prefix               string   `json:"prefix"`
	Nodes                []uint64 `json:"nodes"`           // empty: it has a locality
	Locality             string   `json:"locality"`        // empty: it has nodes
	Leader               uint64   `json:"leader"`          // 0: any
	LeaderLocality       string   `json:"leader_locality"` // empty: any
	AcceptLowerTolerance bool     `json:"accept_lower_tolerance"`
}

// newPinRecord returns nil for nil.
func newPinRecord(m *kiloraftpb.Pin) *pinRecord {
	if m == nil {
		return nil
	}
	return &pinRecord{shard.FormatUserKey(m.Prefix), append([]uint64{}, m.Nodes...), m.Locality, m.Leader,
		m.LeaderLocality, m.AcceptLowerTolerance}
}

// pinStatusRecord is a pin as JSON, with what placement reports of it.
type pinStatusRecord struct {
	pinRecord
	Met         bool   `json:"met"`
	Shards      uint64 `json:"shards"`
	UnmetShards uint64 `json:"unmet_shards"`
	Obstacle    string `json:"obstacle"` // empty: the pin is met, or its shards are on their way
}

func newPinStatusRecord(info *kiloraftpb.PinInfo) pinStatusRecord {
	return pinStatusRecord{*newPinRecord(info.Pin), pins.IsMet(info), info.Shards, info.UnmetShards, info.Obstacle}
}

func placementPinCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "pin --prefix PREFIX (--nodes IDS | --locality TIERS) [--leader NODE]",
		Short: "Keep the shards of a prefix on chosen nodes",
		Long: "Keep the shards of a prefix on chosen nodes. Placement splits shards at both ends of the prefix, " +
			"moves their replicas, and balances the other shards around them. The pin replaces an earlier one of the " +
			"same prefix. If pinned prefixes are nested, the longest one applies.\n\n" +
			"A pin by --locality binds: no replica is created outside the locality. If it has no node to spare, a " +
			"repair waits, and a move or a decommission is rejected. With a pin by --nodes, replicas go to other " +
			"nodes if a pinned one dies or fills up, and return when they can.\n\n" +
			"A pin is rejected if its shards would survive fewer failures than other shards, as those in one of " +
			"three regions do. Pass --accept-lower-tolerance to allow that.\n\n" +
			"The command waits until the pin is met, or until something keeps it from being met, which it prints as a " +
			"warning. After a timeout or Ctrl-C the pin stays, and you can track it with `kiloraft placement pins`.",
		Example: `  kiloraft placement pin --prefix orders/ --nodes 4,5,6 --leader 6 --dry-run
  kiloraft placement pin --prefix eu/ --locality region=eu --accept-lower-tolerance`,
		Args: cli.NoArguments,
	}
	parsePrefix := addPinPrefixFlag(cmd)
	nodes := cmd.Flags().StringSlice("nodes", nil, "`IDS` of the nodes for the replicas, at least one for each replica")
	locality := cmd.Flags().String("locality", "", "use all nodes whose locality has these `TIERS`, such as region=eu")
	leader := cmd.Flags().String("leader", "",
		"ID of the `NODE` that leads the shards while it is healthy, or a locality of such nodes, such as zone=a")
	accept := cmd.Flags().Bool("accept-lower-tolerance", false,
		"allow the shards to survive the loss of fewer nodes, zones or regions than other shards")
	dryRun := cli.AddDryRunFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		prefix, err := parsePrefix()
		switch {
		case err != nil:
			return err
		case len(*nodes) == 0 && *locality == "":
			return cli.Usagef("--nodes or --locality is missing; see `kiloraft node list`")
		case len(*nodes) > 0 && *locality != "":
			return cli.Usagef("pass --nodes or --locality, not both")
		}
		pin, err := syntax.ParsePin(prefix, *nodes, *locality, *leader)
		if err != nil {
			return cli.Usagef("%v", err)
		}
		pin.AcceptLowerTolerance = *accept
		return cc.WaitOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
			return setPin(ctx, cc, c, pin, *dryRun)
		})(cmd, args)
	}
	return cmd
}

// addPinPrefixFlag adds --prefix, and returns the function that reads it.
func addPinPrefixFlag(cmd *cobra.Command) func() (string, error) {
	const advice = "Pass the beginning of the keys, such as orders/"
	parse := addPrefixFlag(cmd, "the `PREFIX` of the pin's keys", advice)
	return func() (string, error) {
		prefix, err := parse()
		switch {
		case err != nil:
			return "", err
		case prefix == nil:
			return "", cli.Usagef("--prefix is missing: pass the beginning of the keys, such as orders/")
		}
		if err := pins.CheckPrefix(string(prefix)); err != nil {
			return "", cli.Usagef("%v", err)
		}
		return string(prefix), nil
	}
}

// CheckPinVersion refuses a pin that an older node would store without some of its fields. Once a node runs at the
// pin's version, no older one can answer.
func CheckPinVersion(ctx context.Context, c *connection.Conn, pin *pins.Pin) error {
	if pin.ClusterVersion() <= clusterversion.V15 {
		return nil
	}
	response, err := c.ListNodes(ctx)
	if err != nil {
		return err
	}
	if active := upgrade.Of(response.GetNodes()).Cluster.Active; active < pin.ClusterVersion() {
		return fmt.Errorf("--accept-lower-tolerance and a locality in --leader need cluster version %d, and the "+
			"cluster has %d; upgrade all nodes, then run `kiloraft upgrade finalize`", pin.ClusterVersion(), active)
	}
	return nil
}

func setPin(ctx context.Context, cc *cli.Context, c *connection.Conn, pin *pins.Pin, dryRun bool) error {
	if err := CheckPinVersion(ctx, c, pin); err != nil {
		return err
	}
	request := &kiloraftpb.SetPinRequest{Pin: pin.Proto(), DryRun: dryRun}
	response, err := connection.CallAdmin(ctx, c, kiloraftpb.AdminClient.SetPin, request)
	if err != nil {
		return err
	}
	if strings.HasSuffix(pin.Prefix, "*") {
		cc.PrintMessage("kiloraft: warning: a prefix is not a pattern, so the pin applies only to keys with a literal *")
	}
	where := pin.Where()
	if previous := pins.FromProto(response.Previous); response.Previous != nil && previous.Where() != where {
		where += fmt.Sprintf(" (before: %s)", previous.Where())
	}
	if dryRun {
		return printPinForecast(cc, pin, where, response)
	}
	info, err := awaitPin(ctx, cc, c, pin)
	if err != nil {
		return err
	}
	text := fmt.Sprintf("%s is pinned to %s", pin.Subject(), where)
	if pins.IsMet(info) {
		text += ", with " + words.Plural(info.Shards, "shard")
	} else {
		defer cc.PrintMessage("kiloraft: warning: the pin is %s; track it with `kiloraft placement pins`",
			pins.StatusText(info))
	}
	return cc.PrintLine(struct {
		pinStatusRecord
		Previous *pinRecord `json:"previous"` // null: the prefix had no pin
		DryRun   bool       `json:"dry_run"`
	}{newPinStatusRecord(info), newPinRecord(response.Previous), false}, "%s", text)
}

func printPinForecast(cc *cli.Context, pin *pins.Pin, where string, response *kiloraftpb.SetPinResponse) error {
	record := struct {
		pinRecord
		Previous   *pinRecord `json:"previous"`
		Boundaries []string   `json:"boundaries"` // at which shards would be split
		forecastRecord
	}{*newPinRecord(pin.Proto()), newPinRecord(response.Previous),
		output.ConvertAll(response.Boundaries, shard.FormatUserKey), newForecastRecord(response.Forecast)}
	var b strings.Builder
	fmt.Fprintf(&b, "dry run: would pin %s to %s\n", pin.Subject(), where)
	for _, key := range record.Boundaries {
		fmt.Fprintf(&b, "  split at \"%s\"\n", key)
	}
	b.WriteString(record.details())
	if len(record.Boundaries) > 0 && record.Bytes > 0 {
		b.WriteString("the sizes are from before the splits; only the keys of the prefix would move\n")
	}
	return cc.PrintText(record, b.String())
}

// obstaclePatience is how long an obstacle has to last before `placement pin` stops waiting. A node that has just
// started is one for a moment.
const obstaclePatience = 3 * time.Second

// awaitPin waits until a pin is met or has an obstacle, and shows the progress on standard error.
func awaitPin(ctx context.Context, cc *cli.Context, c *connection.Conn, pin *pins.Pin) (*kiloraftpb.PinInfo, error) {
	progress := cc.NewProgress()
	defer progress.Clear()
	stopped := func(cause error) error {
		return fmt.Errorf("%w, but the pin is recorded; track it with `kiloraft placement pins`", cause)
	}
	for answered, unobstructed := time.Now(), time.Now(); ; {
		asked := time.Now()
		infos, err := listPins(ctx, c)
		i := slices.IndexFunc(infos, func(info *kiloraftpb.PinInfo) bool { return pins.FromProto(info.Pin).Equal(pin) })
		switch {
		case err != nil && time.Since(answered) >= c.Timeout:
			return nil, stopped(err)
		case err != nil:
		case i < 0:
			return nil, errors.New("another command has changed or removed the pin; see `kiloraft placement pins`")
		default:
			info := infos[i]
			if answered = time.Now(); info.Obstacle == "" {
				unobstructed = answered
			}
			if pins.IsMet(info) || answered.Sub(unobstructed) >= obstaclePatience {
				return info, nil
			}
			progress.ShowRemaining(cmp.Or(info.Obstacle, "moving shards to the pin"), max(info.UnmetShards, 1), "shards")
		}
		select {
		case <-ctx.Done():
			return nil, stopped(ctx.Err())
		case <-time.After(max(c.PollPause(time.Since(asked)), operationPollInterval)):
		}
	}
}

func listPins(ctx context.Context, c *connection.Conn) ([]*kiloraftpb.PinInfo, error) {
	response, err := connection.CallCluster(ctx, c, kiloraftpb.ClusterClient.ListPins, &kiloraftpb.ListPinsRequest{})
	return response.GetPins(), err
}

func placementUnpinCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "unpin --prefix PREFIX",
		Short: "Remove the pin of a prefix",
		Long: "Remove the pin of a prefix. If a shorter prefix of it is pinned, that pin applies from then on. " +
			"Otherwise placement may move the shards again, and merge them with their neighbors. The command " +
			"succeeds if the prefix has no pin.",
		Example: `  kiloraft placement unpin --prefix orders/ --dry-run
  kiloraft placement unpin --prefix orders/`,
		Args: cli.NoArguments,
	}
	parsePrefix := addPinPrefixFlag(cmd)
	dryRun := cli.AddDryRunFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		prefix, err := parsePrefix()
		if err != nil {
			return err
		}
		return cc.RunOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
			request := &kiloraftpb.RemovePinRequest{Prefix: []byte(prefix), DryRun: *dryRun}
			response, err := connection.CallAdmin(ctx, c, kiloraftpb.AdminClient.RemovePin, request)
			if err != nil {
				return err
			}
			return printUnpin(cc, request, response)
		})(cmd, args)
	}
	return cmd
}

func printUnpin(cc *cli.Context, q *kiloraftpb.RemovePinRequest, r *kiloraftpb.RemovePinResponse) error {
	subject := (&pins.Pin{Prefix: string(q.Prefix)}).Subject()
	text := fmt.Sprintf("nothing to do: %s has no pin; see `kiloraft placement pins`\n", subject)
	if r.Removed != nil {
		verb := "removed"
		if q.DryRun {
			verb = "dry run: would remove"
		}
		text = fmt.Sprintf("%s the pin of %s to %s\n", verb, subject, pins.FromProto(r.Removed).Where())
	}
	if enclosing := pins.FromProto(r.Enclosing); r.Enclosing != nil {
		text += fmt.Sprintf("without a pin of its own, it follows that of %s to %s\n", enclosing.Subject(),
			enclosing.Where())
	}
	return cc.PrintText(struct {
		Prefix    string     `json:"prefix"`
		Removed   *pinRecord `json:"removed"`   // null: the prefix had no pin
		Enclosing *pinRecord `json:"enclosing"` // null: no shorter prefix is pinned
		DryRun    bool       `json:"dry_run"`
	}{shard.FormatUserKey(q.Prefix), newPinRecord(r.Removed), newPinRecord(r.Enclosing), q.DryRun}, text)
}

func placementPinsCommand(cc *cli.Context) *cobra.Command {
	return &cobra.Command{
		Use:   "pins",
		Short: "List the pinned prefixes, and whether each pin is met",
		Example: `  kiloraft placement pins
  kiloraft placement pins -o json`,
		Args: cli.NoArguments,
		RunE: cc.RunOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
			infos, err := listPins(ctx, c)
			if err != nil {
				return err
			}
			records := output.ConvertAll(infos, newPinStatusRecord)
			return cc.Print(records, func(w io.Writer) error {
				var rows [][]string
				for i, info := range infos {
					rows = append(rows, []string{records[i].Prefix, pins.FromProto(info.Pin).Where(),
						output.Decimal(info.Shards), pins.StatusText(info)})
				}
				return output.WriteTable(w, []string{"PREFIX", "PINNED TO", "SHARDS", "STATUS"}, rows)
			})
		}),
	}
}
