package node

import (
	"cmp"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/internal/loglevel"
	"github.com/kiloraft/kiloraft/meta"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/placement/driver"
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/replica"
)

// settingsInterval is the time between reads of the cluster's settings. A change reaches a
// node soon after this time.
const settingsInterval = time.Second

// replicaSettings is implemented by *replica.Store. Changes take effect at once.
type replicaSettings interface {
	SetGCRate(versionsPerSecond int64)
	SetCheckInterval(d time.Duration)
	SetSlowRequests(threshold time.Duration)
	SetSplitLoad(requestsPerSecond int64)
	SetSplitSize(bytes int64)
}

// diskSettings is implemented by *disks, which shortens the retention and the hold while a disk is nearly full.
type diskSettings interface {
	SetRetention(d time.Duration)
	SetBackupHold(d time.Duration)
	SetCompaction(policy string)
	SetHistorySize(bytes int64)
	SetLowSpace(percent int64)
	SetFullSpace(percent int64)
}

// policySettings is implemented by *PolicyCopy.
type policySettings interface{ setTokenTTL(d time.Duration) }

// transportSettings is implemented by the node's transport.
type transportSettings interface{ SetSnapshotRate(bytesPerSecond int64) }

// placementSettings is implemented by *driver.Driver.
type placementSettings interface {
	Tune(change func(*driver.Tuning))
}

// tunables are the parts of a node that have settings.
type tunables struct {
	replicas  replicaSettings
	disks     diskSettings
	transport transportSettings
	placement placementSettings
	policy    policySettings
	overload  *overload.Monitor
	setTrust  func(rollcall.Trust)
	logLevel  *loglevel.Override
	onChange  func(name, value string) // Config.SettingChanged
}

// settings reads the cluster's settings periodically and applies changes to this node. Its
// steps run one at a time.
type settings struct {
	list  func(done func([]catalog.SettingValue, error))
	after func(d time.Duration, step func())
	log   *slog.Logger

	onChange func(name, value string)

	setters     map[string]func(int64)  // by name of the setting
	textSetters map[string]func(string) // likewise, for texts
	applied     map[string]settingValue
	invalid     map[string]string // errors that were logged, by name of the setting

	placement    placementSettings
	replicas     atomic.Int64 // the value of placement.replicas; 0: it has none, or was not read yet
	slowRequests atomic.Pointer[catalog.SettingValue]
}

// settingValue is the value of a setting of any kind.
type settingValue struct {
	number int64
	text   string
}

// replication returns the number of voters that shards should have. It is safe for concurrent use.
func (s *settings) replication() placement.Limits {
	return placement.Limits{}.WithReplicas(int(s.replicas.Load()))
}

// newSettings disables garbage collection until the settings are read, because the retention
// may be longer than its default and collected versions are lost. Placement decides nothing
// until then either.
func newSettings(parts tunables, list func(func([]catalog.SettingValue, error)), after func(time.Duration, func()), log *slog.Logger) *settings {
	replicas, disks, transport, placement := parts.replicas, parts.disks, parts.transport, parts.placement
	retention, err := catalog.FindSetting(catalog.KVRetention)
	if err != nil {
		panic(err)
	}
	disks.SetRetention(time.Duration(retention.Max))
	replicas.SetGCRate(0) // also for versions below the current GC threshold
	placement.Tune(func(t *driver.Tuning) { t.Unread = true })
	var s *settings
	s = &settings{
		list: list, after: after, log: log, placement: placement, onChange: parts.onChange,
		setters: map[string]func(int64){
			catalog.AuthTokenTTL:    func(v int64) { parts.policy.setTokenTTL(time.Duration(v)) },
			catalog.BackupHold:      func(v int64) { disks.SetBackupHold(time.Duration(v)) },
			catalog.KVRetention:     func(v int64) { disks.SetRetention(time.Duration(v)) },
			catalog.EtcdHistorySize: disks.SetHistorySize,
			catalog.KVDropRate:      replicas.SetGCRate,
			catalog.LogSlowRequests: func(v int64) { replicas.SetSlowRequests(time.Duration(v)) },
			catalog.OverloadControl: func(v int64) { parts.overload.Unlimited.Store(v == 0) },
			catalog.SnapshotRate:    transport.SetSnapshotRate,
			catalog.PlacementDeadAfter: func(v int64) {
				placement.Tune(func(t *driver.Tuning) { t.DeadAfter = time.Duration(v) })
			},
			catalog.PlacementPaused:    func(v int64) { placement.Tune(func(t *driver.Tuning) { t.Paused = v != 0 }) },
			catalog.PlacementRebalance: func(v int64) { placement.Tune(func(t *driver.Tuning) { t.Rebalance = v != 0 }) },
			catalog.PlacementReplicas: func(v int64) {
				s.replicas.Store(v)
				placement.Tune(func(t *driver.Tuning) { t.Replicas = int(v) })
			},
			catalog.PlacementLowSpace: func(v int64) {
				disks.SetLowSpace(v)
				placement.Tune(func(t *driver.Tuning) { t.LowSpace = int(v) })
			},
			catalog.PlacementFullSpace: func(v int64) {
				disks.SetFullSpace(v)
				placement.Tune(func(t *driver.Tuning) { t.FullSpace = int(v) })
			},
			catalog.PlacementMovesMax:  func(v int64) { placement.Tune(func(t *driver.Tuning) { t.MovesMax = int(v) }) },
			catalog.ShardCheckInterval: func(v int64) { replicas.SetCheckInterval(time.Duration(v)) },
			catalog.MergeAfter:         func(v int64) { placement.Tune(func(t *driver.Tuning) { t.Merging.After = time.Duration(v) }) },
			catalog.MergeSize:          func(v int64) { placement.Tune(func(t *driver.Tuning) { t.Merging.Size = uint64(v) }) },
			catalog.SplitLoad: func(v int64) {
				replicas.SetSplitLoad(v)
				placement.Tune(func(t *driver.Tuning) { t.Merging.SplitLoad = uint64(v) })
			},
			catalog.SplitSize: func(v int64) {
				replicas.SetSplitSize(v)
				placement.Tune(func(t *driver.Tuning) { t.Merging.SplitSize = uint64(v) })
			},
			catalog.SplitTransactionAware: func(v int64) {
				placement.Tune(func(t *driver.Tuning) { t.TransactionAware = v != 0 })
			},
		},
		textSetters: map[string]func(string){
			catalog.EtcdCompaction: disks.SetCompaction,
			catalog.KVTrustClocks: func(v string) {
				trust, _ := rollcall.ParseTrust(cmp.Or(v, rollcall.DefaultTrust.String())) // the catalog has checked it
				parts.setTrust(trust)
			},
			catalog.LogLevel:         func(v string) { parts.logLevel.Set(v, log) },
			catalog.PlacementLeaders: func(v string) { s.setLeaders(v) },
		},
		applied: make(map[string]settingValue),
		invalid: make(map[string]string),
	}
	slow, _ := catalog.FindSetting(catalog.LogSlowRequests)
	s.slowRequests.Store(&catalog.SettingValue{Value: slow.Default})
	return s
}

func (s *settings) setLeaders(policy string) {
	s.placement.Tune(func(t *driver.Tuning) { t.Leaders = meta.LeaderPolicy(policy) })
}

// SlowRequests returns the value of log.slow_requests, and whether an operator has set it. It does not block.
func (n *Node) SlowRequests() (threshold time.Duration, set bool) {
	v := n.maintenance.settings.slowRequests.Load()
	return time.Duration(v.Value), v.Set
}

// listSettings also renews the node's copies of the cutoffs, of the backup's record and of the pins, which change with
// the meta shard as settings do.
func (n *Node) listSettings(done func([]catalog.SettingValue, error)) {
	n.cutoffs.Poll(func(_ replica.Cutoffs, err error) {
		if err != nil {
			n.log.Debug("cutoffs not read", "err", err)
		}
	})
	reader := n.maintenance.reader(len(n.maintenance.settings.applied) > 0)
	reader.ListSettingsAndBackup(func(values []catalog.SettingValue, backup catalog.BackupState, err error) {
		if err == nil {
			n.followBackup(backup)
			n.limits.follow(backup.Limited)
			n.renewPins()
		}
		done(values, err)
	})
}

// settingsReader reads the cluster's settings, unless this node knows that they have not changed.
type settingsReader struct {
	version func() uint64 // changes with every change of the settings; 0: not known
	list    func(done func([]catalog.SettingValue, error))

	read    uint64 // version before the last successful read
	skipped int
}

// settingsSkipsMax is the number of reads in a row that are left out. This node's replica of the meta shard may lag
// behind, and not know that.
const settingsSkipsMax = 4

// changed returns the settings, or none if they are those that it returned last.
func (r *settingsReader) changed(done func([]catalog.SettingValue, error)) {
	v := r.version()
	if v != 0 && v == r.read && r.skipped < settingsSkipsMax {
		r.skipped++
		done(nil, nil)
		return
	}
	r.list(func(values []catalog.SettingValue, err error) {
		if r.skipped, r.read = 0, v; err != nil {
			r.read = 0
		}
		done(values, err)
	})
}

// refresh reads and applies the settings, and repeats that after settingsInterval, even if the
// meta shard did not answer.
func (s *settings) refresh() {
	s.list(func(values []catalog.SettingValue, err error) {
		if err != nil {
			s.log.Debug("settings not read", "err", err)
		}
		first := len(values) > 0 && len(s.applied) == 0
		for i := range values {
			s.applySetting(&values[i])
		}
		if first {
			s.placement.Tune(func(t *driver.Tuning) { t.Unread = false })
		}
		s.after(settingsInterval, s.refresh)
	})
}

func (s *settings) applySetting(v *catalog.SettingValue) {
	if v.Err != nil {
		if s.invalid[v.Name] != v.Err.Error() {
			s.invalid[v.Name] = v.Err.Error()
			s.log.Error("invalid setting; keeping the previous value on this node", "setting", v.Name, "err", v.Err)
		}
		return
	}
	delete(s.invalid, v.Name)
	if v.Name == catalog.LogSlowRequests {
		s.slowRequests.Store(new(*v))
	}
	value := settingValue{v.Value, v.Text}
	if v.Name == catalog.PlacementReplicas && !v.Set {
		value.number = 0 // unlike a 3 that was set, the default lets shards keep further voters
	}
	applied, known := s.applied[v.Name]
	if known && applied == value {
		return
	}
	if v.Kind == catalog.SettingText {
		s.textSetters[v.Name](value.text)
	} else {
		s.setters[v.Name](value.number)
	}
	s.applied[v.Name] = value
	if known {
		s.onChange(v.Name, v.Canonical())
	}
	if known || v.Canonical() != v.Format(v.Default) {
		s.log.Info("setting applied", "name", v.Name, "value", v.Canonical())
	}
}
