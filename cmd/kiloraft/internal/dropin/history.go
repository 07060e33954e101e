package dropin

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/kiloraft/kiloraft/etcd/autocompact"
	"github.com/kiloraft/kiloraft/etcd/member"
)

// history gives a member the flags that say how much history is kept.
func (f *Flags) history(m *member.Config) (err error) {
	quota := cmp.Or(f.Text("quota-backend-bytes"), "0")
	if m.QuotaBytes, err = strconv.ParseInt(quota, 0, 64); err != nil {
		return fmt.Errorf("--quota-backend-bytes must be a number of bytes, got %q", quota)
	}
	if m.QuotaBytes < 0 { // etcd has no quota then
		m.QuotaBytes = math.MaxInt64
	}
	m.Compaction, err = compactionPolicy(f.Text("auto-compaction-mode"), f.Text("auto-compaction-retention"))
	return err
}

// compactionPolicy reads the flags as etcd does. That takes the nanoseconds of a duration for a count of revisions.
func compactionPolicy(mode, retention string) (autocompact.Policy, error) {
	count, countErr := strconv.ParseInt(cmp.Or(retention, "0"), 10, 64)
	period, periodErr := time.ParseDuration(retention)
	if countErr == nil {
		period = time.Duration(min(count, int64(autocompact.PeriodMax/time.Hour))) * time.Hour
	} else {
		count = int64(period)
	}
	switch {
	case mode != "periodic" && mode != "revision":
		return autocompact.Policy{}, fmt.Errorf("--auto-compaction-mode must be periodic or revision, got %q", mode)
	case count < 0 || (countErr != nil && periodErr != nil):
		return autocompact.Policy{}, fmt.Errorf("--auto-compaction-retention must be a duration such as 10m, "+
			"or a number of hours or revisions, got %q", retention)
	case count == 0:
		return autocompact.Policy{Off: true}, nil
	case mode == "revision":
		return autocompact.Policy{Revisions: uint64(count)}, nil
	}
	period = min(max(period, autocompact.PeriodMin), autocompact.PeriodMax)
	return autocompact.Policy{Period: period.Truncate(time.Second)}, nil
}
