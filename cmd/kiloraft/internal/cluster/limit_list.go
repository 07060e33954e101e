package cluster

import (
	"context"
	"fmt"
	"io"
	"math"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/describe/limitstatus"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

func limitListCommand(cc *cli.Context) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "List limits and their current usage",
		Long: "List the limits on prefixes and users, with their current usage. Estimates are marked with ~, and " +
			"values that are currently unknown are shown as ?. Because each node enforces rate limits " +
			"independently, the list shows the request rate on the busiest node.",
		Example: `  kiloraft limit list
  kiloraft limit list -o json`,
		Args: cli.NoArguments,
		RunE: cc.RunOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
			response, err := connection.CallCluster(ctx, c, kiloraftpb.ClusterClient.ListLimits, &kiloraftpb.ListLimitsRequest{})
			if err != nil {
				return err
			}
			records := output.ConvertAll(response.GetLimits(), newLimitUseRecord)
			return cc.Print(records, func(w io.Writer) error { return writeLimitTable(w, records) })
		}),
	}
}

// limitUseRecord is a limit with its use, as JSON. A use is null if it is not known, or not bounded.
type limitUseRecord struct {
	limitRecord
	State    string          `json:"state"` // "ok", "near", "throttled", "full" or "unknown"
	QuotaUse *quotaUseRecord `json:"quota_use"`
	RateUse  *rateUseRecord  `json:"rate_use"`
}

type quotaUseRecord struct {
	Keys  uint64 `json:"keys"`
	Bytes uint64 `json:"bytes"`
	Exact bool   `json:"exact"`
	Full  bool   `json:"full"`
}

type rateUseRecord struct {
	Admitted    float64 `json:"admitted_per_second"` // on all nodes together
	Refused     float64 `json:"refused_per_second"`
	BusiestNode float64 `json:"busiest_node_per_second"`
}

func newLimitUseRecord(info *kiloraftpb.LimitInfo) limitUseRecord {
	r := limitUseRecord{limitRecord: newLimitRecord(api.ToLimit(info.GetLimit()))}
	if q := info.GetQuota(); q != nil {
		r.QuotaUse = &quotaUseRecord{Keys: q.GetKeys(), Bytes: q.GetBytes(), Exact: q.GetExact(), Full: q.GetFull()}
	}
	if u := info.GetRate(); u != nil {
		r.RateUse = &rateUseRecord{Admitted: u.GetAdmittedPerSecond(), Refused: u.GetRefusedPerSecond(), BusiestNode: u.GetBusiestNodePerSecond()}
	}
	r.State = string(limitstatus.Of(info))
	return r
}

func writeLimitTable(w io.Writer, records []limitUseRecord) error {
	if len(records) == 0 {
		_, err := fmt.Fprintln(w, "no limits; set one for a prefix or a user with `kiloraft limit set`")
		return err
	}
	return output.WriteTable(w, []string{"FOR", "NAME", "KEYS", "BYTES", "REQUESTS/S", "STATE"}, output.ConvertAll(records, limitUseRecord.row))
}

func (r limitUseRecord) row() []string {
	kind, name := "prefix", r.Prefix
	if r.User != "" {
		kind, name = "user", shard.FormatUserKey([]byte(r.User))
	}
	keys, size, rate, state := "?", "?", "?", r.State
	if q := r.QuotaUse; q != nil {
		if keys, size = words.Count(q.Keys), words.Size(q.Bytes); !q.Exact {
			keys, size = "~"+keys, "~"+size
		}
	}
	if u := r.RateUse; u != nil {
		if rate = words.Count(uint64(math.Round(u.BusiestNode))); u.Refused > 0 {
			state += fmt.Sprintf(", %s/s rejected", words.Count(uint64(math.Ceil(u.Refused))))
		}
	}
	return []string{kind, name, useCell(keys, r.Keys, words.Count), useCell(size, r.Bytes, words.Size), useCell(rate, r.Rate, words.Count), state}
}

func useCell(used string, bound uint64, format func(uint64) string) string {
	if bound == 0 {
		return "–"
	}
	return used + " of " + format(bound)
}
