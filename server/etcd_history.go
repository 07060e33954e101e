package server

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"

	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/rpc/await"
)

// historyFlags writes etcd's flags for compaction and quota into the cluster's settings. A flag that is left out
// restores etcd's default, unless an operator has chosen the value or the default would shorten the history.
//
// Cluster version 8 had no settings for them, and a period went into kv.retention. After the migration of such a store
// the period moves to etcd.compaction. Such a cluster has always been compacted, and has had no quota, so flags that
// are left out do not give it etcd's defaults.
type historyFlags struct {
	flags   *member.Config
	catalog *catalog.Catalog
}

const etcdQuotaBytes = 2 << 30 // the default of --quota-backend-bytes

// write returns when the settings are written, or ctx has ended.
func (h *historyFlags) write(ctx context.Context) {
	_ = retry.Do(ctx, memberChangeBackoff, func() (again bool, err error) {
		err = h.writeOnce(ctx)
		return err != nil, err
	})
}

func (h *historyFlags) writeOnce(ctx context.Context) error {
	values, err := await.Meta(ctx, h.catalog.ListSettings)
	if err != nil {
		return err
	}
	for _, c := range h.changes(values) {
		set := func(done func(catalog.SettingValue, error)) { h.catalog.SetSetting(c.name, c.value, done) }
		if _, err := await.MetaWrite(ctx, set); err != nil {
			return err
		}
	}
	return nil
}

type settingChange struct{ name, value string }

// changes returns what to write, in order. etcd.history_size is last: its record shows that the period has moved.
func (h *historyFlags) changes(values []catalog.SettingValue) (changes []settingChange) {
	find := func(name string) *catalog.SettingValue {
		return &values[slices.IndexFunc(values, func(v catalog.SettingValue) bool { return v.Name == name })]
	}
	compaction, size, retention := find(catalog.EtcdCompaction), find(catalog.EtcdHistorySize), find(catalog.KVRetention)
	period := min(int64(h.flags.Compaction.Period), retention.Max)
	// Members set snapshot.rate after these settings, so only a cluster of version 8 has it without them.
	upgraded := find(catalog.SnapshotRate).Set && !size.Set
	follow := func(v *catalog.SettingValue, given bool, value string) {
		switch preset := v.Format(v.Default); {
		case !given && upgraded && !v.Set:
			changes = append(changes, settingChange{v.Name, preset})
		case given || !v.Set || (!upgraded && !v.Chosen && v.Canonical() != preset):
			changes = append(changes, settingChange{v.Name, value})
		}
	}
	follow(compaction, !h.flags.Compaction.Off, h.flags.Compaction.String())
	if upgraded && retention.Value == period && period > retention.Default {
		changes = append(changes, settingChange{retention.Name, retention.Format(retention.Default)})
	}
	quota := memberQuota(h.flags)
	if given := h.flags.QuotaBytes != 0; given || size.Value < quota {
		follow(size, given, strconv.FormatInt(quota, 10))
	}
	return changes
}

// memberQuota returns the value of etcd.history_size that a member's flags stand for.
func memberQuota(flags *member.Config) int64 {
	size, _ := catalog.FindSetting(catalog.EtcdHistorySize) // it exists
	return min(cmp.Or(flags.QuotaBytes, etcdQuotaBytes), size.Max)
}

// memberSettings returns the settings that a member writes into a new cluster, or nil for another node. A reset returns
// to these. The default of etcd.compaction would drop history that etcd keeps.
func memberSettings(flags *member.Config) map[string]string {
	if flags == nil {
		return nil
	}
	settings := map[string]string{
		catalog.EtcdCompaction:  flags.Compaction.String(),
		catalog.EtcdHistorySize: strconv.FormatInt(memberQuota(flags), 10),
		catalog.SnapshotRate:    memberSnapshotRate,
	}
	maps.Copy(settings, flags.Settings)
	return settings
}
