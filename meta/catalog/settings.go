package catalog

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/etcd/autocompact"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/internal/loglevel"
	"github.com/kiloraft/kiloraft/meta"
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
)

// Names of settings. A name is never reused for something else, because its record stays in the
// meta shard.
const (
	AuthTokenTTL       = "auth.token_ttl"
	BackupHold         = "backup.hold"
	EtcdCompaction     = "etcd.compaction"
	EtcdHistorySize    = "etcd.history_size"
	KVDropRate         = "kv.drop_rate"
	KVRetention        = "kv.retention"
	KVTrustClocks      = "kv.trust_clocks"
	LogLevel           = "log.level"
	LogSlowRequests    = "log.slow_requests"
	MergeAfter         = "merge.after"
	MergeSize          = "merge.size"
	OverloadControl    = "overload.control"
	PlacementDeadAfter = "placement.dead_after"
	PlacementFullSpace = "placement.full_space"
	PlacementLeaders   = "placement.leaders"
	PlacementLowSpace  = "placement.low_space"
	PlacementMovesMax  = "placement.moves_max"
	PlacementPaused    = "placement.paused"
	PlacementRebalance = "placement.rebalance"
	PlacementReplicas  = "placement.replicas"
	ShardCheckInterval = "shard.check_interval"
	SnapshotRate       = "snapshot.rate"
	SplitLoad          = "split.load"
	SplitSize          = "split.size"

	SplitTransactionAware = "split.transaction_aware"
)

// SettingKind is the type of a setting's value.
type SettingKind string

const (
	SettingDuration SettingKind = "duration" // in nanoseconds
	SettingInteger  SettingKind = "integer"
	SettingBytes    SettingKind = "bytes"
	SettingBoolean  SettingKind = "boolean" // 0 is false, 1 is true
	SettingText     SettingKind = "text"    // in SettingValue.Text; its number is always 0
)

// Setting describes a setting of the cluster. It has one value for all nodes, which follow a
// change without a restart.
type Setting struct {
	Name              string
	Kind              SettingKind
	Default, Min, Max int64  // of a duration in nanoseconds
	Off               bool   // 0 is allowed as well, and turns off what the setting is about
	RootOnly          bool   // the privilege operate may not change it, because it can lead to data or to more rights
	Doc               string // what the value is: one line, without a full stop
	// Since is the cluster version that has introduced the setting; 0: all nodes know it.
	// An older node would ignore it.
	Since clusterversion.Version

	odd  bool         // only odd values are allowed
	text *textSetting // of a SettingText
}

// textSetting describes the values of a setting that is no number.
type textSetting struct {
	preset, allowed string
	canonical       func(string) (string, error)
}

var leadersText = textSetting{
	preset:  string(meta.LeadersAuto),
	allowed: "auto, any, or localities with spaces between them, like 'region=eu,zone=a region=us'",
	canonical: func(text string) (string, error) {
		policy, err := meta.ParseLeaderPolicy(text)
		return string(policy), err
	},
}

var trustText = textSetting{
	preset:  rollcall.DefaultTrust.String(),
	allowed: rollcall.TrustValues,
	canonical: func(text string) (string, error) {
		trust, err := rollcall.ParseTrust(text)
		return trust.String(), err
	},
}

var logLevelText = textSetting{preset: loglevel.Default, allowed: loglevel.Allowed, canonical: loglevel.Canonical}

var compactionText = textSetting{
	preset:  autocompact.Policy{}.String(),
	allowed: autocompact.Allowed,
	canonical: func(text string) (string, error) {
		policy, err := autocompact.Parse(text)
		return policy.String(), err
	},
}

// settings has all settings in order of name. Bounds exclude only values that cannot work.
var settings = []Setting{
	{Name: AuthTokenTTL, RootOnly: true, Kind: SettingDuration, Default: int64(time.Hour), Min: int64(time.Second), Max: int64(30 * day),
		Doc: "how long an auth token stays valid after login; each use renews the token on the node that receives it"},
	{Name: BackupHold, Kind: SettingDuration, Default: int64(time.Hour), Min: int64(time.Second), Max: int64(30 * day), Off: true,
		Doc: "how long beyond kv.retention to keep old versions for a lagging continuous backup; 0s disables the hold"},
	// Nodes apply settings in this order. These precede kv.retention, which would compact without them.
	{Name: EtcdCompaction, Kind: SettingText, text: &compactionText,
		Doc: "how much history automatic compaction keeps: retention (follow kv.retention), a period such as 8h, " +
			"a count such as '1000 revisions', or off (keep all that etcd.history_size and the disk allow)"},
	{Name: EtcdHistorySize, Kind: SettingBytes, Max: 1 << 50,
		Doc: "history size per node above which the oldest history is dropped, except within kv.retention; 0 " +
			"disables the limit"},
	{Name: KVDropRate, Kind: SettingInteger, Default: 50_000, Min: 0, Max: 10_000_000,
		Doc: "maximum number of old versions that garbage collection removes per second on each node; 0 pauses removal"},
	{Name: KVRetention, Kind: SettingDuration, Default: int64(10 * time.Minute), Min: int64(time.Second), Max: int64(30 * day),
		Doc: "how long overwritten and deleted values can still be read"},
	{Name: KVTrustClocks, RootOnly: true, Kind: SettingText, text: &trustText,
		Doc: "which results may rely on clocks to save a round trip: none (never), or reads, watches and the " +
			"revisions of writes (always)"},
	{Name: LogLevel, RootOnly: true, Kind: SettingText, text: &logLevelText,
		Doc: "minimum level that all nodes log; default follows each node's --log-level"},
	{Name: LogSlowRequests, Kind: SettingDuration, Default: int64(time.Second), Min: int64(time.Millisecond), Max: int64(time.Hour), Off: true,
		Doc: "latency above which a request is logged with the time spent in each stage; 0s disables slow request " +
			"logging"},
	{Name: MergeAfter, Kind: SettingDuration, Default: int64(10 * time.Minute), Min: int64(time.Second), Max: int64(30 * day),
		Doc: "how long two adjacent shards must stay small and lightly loaded before they are merged"},
	{Name: MergeSize, Kind: SettingBytes, Default: 32 << 20, Min: 1 << 10, Max: 1 << 40, Off: true,
		Doc: "combined size of keys and values up to which two adjacent shards are merged, capped at a quarter of " +
			"split.size; 0 disables automatic merges"},
	{Name: OverloadControl, Kind: SettingBoolean, Default: 1, Min: 0, Max: 1,
		Doc: "whether congested nodes adapt how many requests they run at once, and queue or reject the others; " +
			"memory budgets and rate limits apply either way"},
	{Name: PlacementDeadAfter, Kind: SettingDuration, Default: int64(5 * time.Minute), Min: int64(5 * time.Second), Max: int64(30 * day),
		Doc: "how long a node must be unreachable before it is declared dead and its replicas are replaced"},
	{Name: PlacementFullSpace, Kind: SettingInteger, Default: 95, Min: 1, Max: 100,
		Doc: "disk usage percentage at which a node receives no more replicas, and its shards either continue " +
			"without it or reject new keys"},
	{Name: PlacementLeaders, Kind: SettingText, text: &leadersText,
		Doc: "where to place leaders: near the meta shard's leader (auto), across all nodes (any), or in the " +
			"listed localities"},
	{Name: PlacementLowSpace, Kind: SettingInteger, Default: 80, Min: 1, Max: 100,
		Doc: "disk usage percentage at which replicas are placed on other nodes if possible; kv.retention is " +
			"shortened if the store also has no room to double in size"},
	{Name: PlacementMovesMax, Kind: SettingInteger, Default: 8, Min: 1, Max: 1000,
		Doc: "maximum number of concurrent rebalancing moves per node"},
	{Name: PlacementPaused, Kind: SettingBoolean, Default: 0, Min: 0, Max: 1,
		Doc: "whether to pause automatic splits, merges, dead node replacement, up-replication and rebalancing; " +
			"changes that you request still run"},
	{Name: PlacementRebalance, Kind: SettingBoolean, Default: 1, Min: 0, Max: 1,
		Doc: "whether replicas move automatically to spread across localities and to balance nodes"},
	{Name: PlacementReplicas, Kind: SettingInteger, Default: 3, Min: 3, Max: 7, odd: true,
		Doc: "number of voters per shard: 3, 5 or 7, to tolerate 1, 2 or 3 node failures"},
	{Name: ShardCheckInterval, Kind: SettingDuration, Default: int64(time.Hour), Min: 0, Max: int64(30 * day),
		Doc: "interval between consistency checks of each shard, extended if checks would take over 10% of a " +
			"node's time; 0s disables periodic checks"},
	// By default a node that missed 2 GiB is back within a minute, and clients notice little.
	{Name: SnapshotRate, Kind: SettingBytes, Default: 40 << 20, Min: 1 << 20, Max: 1 << 40,
		Doc: "rate limit for large snapshots, in bytes per second per node in each direction"},
	// Below this rate something else keeps the processors busy, and a split would not help.
	{Name: SplitLoad, Kind: SettingInteger, Default: 2_500, Min: 10, Max: 10_000_000, Off: true,
		Doc: "requests per second that a CPU-bound shard must sustain for ten seconds before it is split; 0 " +
			"disables load-based splits"},
	// The snapshot of a shard of this size takes seconds, and a few thousand such shards fill a
	// disk.
	{Name: SplitSize, Kind: SettingBytes, Default: 256 << 20, Min: 64 << 10, Max: 1 << 40, Off: true,
		Doc: "size of keys and values at which a shard is split; 0 splits by size only for lack of disk space"},
	{Name: SplitTransactionAware, Kind: SettingBoolean, Default: 1, Min: 0, Max: 1,
		Doc: "whether shards may grow to 32 times split.size to keep transactions in one shard, while the cluster has " +
			"no more nodes than replicas"},
}

const day = 24 * time.Hour

// Settings returns all settings in order of name. The caller owns the slice.
func Settings() []Setting { return slices.Clone(settings) }

// FindSetting returns the setting with a name, or an InvalidError that lists all names.
func FindSetting(name string) (Setting, error) {
	var names []string
	for _, s := range settings {
		if s.Name == name {
			return s, nil
		}
		names = append(names, s.Name)
	}
	return Setting{}, &shard.InvalidError{Field: "setting", Reason: fmt.Sprintf("%q does not exist; there are %s", shorten(name), strings.Join(names, ", "))}
}

// CheckVersion returns an InvalidError unless a node with the given cluster versions may write the setting.
func (s *Setting) CheckVersion(versions clusterversion.State) error {
	if err := versions.Require(s.Since); err != nil {
		return &shard.InvalidError{Field: s.Name, Reason: err.Error()}
	}
	return nil
}

// booleans has the texts of a boolean setting's values.
var booleans = []string{"false", "true"}

// Parse returns the value that text stands for, as package input reads it. It returns an InvalidError that says
// what is allowed if text is not a value, or out of bounds. It returns 0 for all values of a SettingText.
func (s *Setting) Parse(text string) (int64, error) {
	var v int64
	var err error
	switch s.Kind {
	case SettingDuration:
		var d time.Duration
		d, err = input.ParseDuration(text)
		v = int64(d)
	case SettingInteger:
		v, err = input.ParseCount(text)
	case SettingBytes:
		v, err = input.ParseSize(text)
	case SettingText:
		_, err = s.text.canonical(text)
	case SettingBoolean:
		var on bool
		if on, err = input.ParseBool(text); on {
			v = 1
		}
	}
	if off := s.Off && v == 0; err != nil || !off && (v < s.Min || v > s.Max) || (s.odd && v%2 == 0) {
		return 0, &shard.InvalidError{Field: s.Name, Reason: fmt.Sprintf("cannot be %q: it is %s", shorten(text), s.Allowed())}
	}
	return v, nil
}

// ParseValue is Parse for settings of all kinds.
func (s *Setting) ParseValue(text string) (SettingValue, error) {
	number, err := s.Parse(text)
	v := SettingValue{Setting: *s, Value: number, Set: true}
	if err == nil && s.Kind == SettingText {
		v.Text, err = s.text.canonical(text)
	}
	return v, err
}

// Format returns the canonical text of a value, which Parse of every release reads. Records have no other. For a
// SettingText it returns the default.
func (s *Setting) Format(v int64) string {
	switch {
	case s.Kind == SettingText:
		return s.text.preset
	case s.Kind == SettingDuration:
		return input.FormatDuration(time.Duration(v))
	case s.Kind == SettingBytes:
		return input.FormatSize(v)
	case s.Kind == SettingBoolean && v >= 0 && v < int64(len(booleans)):
		return booleans[v]
	}
	return strconv.FormatInt(v, 10)
}

// Allowed describes the allowed values.
func (s *Setting) Allowed() string {
	if s.Kind == SettingBoolean {
		return strings.Join(booleans, " or ")
	}
	if s.Kind == SettingText {
		return s.text.allowed
	}
	what := "a whole number"
	switch s.Kind {
	case SettingDuration:
		what = "a duration, like 90s, 10m, 12h or 7d,"
	case SettingBytes:
		what = "a number of bytes, like 500KiB, 64MiB or 2GiB,"
	}
	if s.odd {
		what = "an odd number"
	}
	if s.Off {
		what = "0 or " + what
	}
	return fmt.Sprintf("%s from %s to %s", what, s.Format(s.Min), s.Format(s.Max))
}

// shorten cuts text that an error repeats.
func shorten(text string) string {
	const most = 60
	if len(text) <= most {
		return text
	}
	return text[:most] + "…"
}

const (
	settingPrefix = "set/"
	// A setting's record has a format byte and the value's text.
	settingFormat  = 1
	settingTextMax = 64 // bytes of a number
)

func settingKey(name string) []byte {
	return append([]byte{shard.SystemKeyspace}, settingPrefix+name...)
}

func settingSpan() shard.Span {
	return shard.Span{Start: settingKey(""), End: append([]byte{shard.SystemKeyspace}, "set0"...)} // '0' follows '/'
}

func (v *SettingValue) encode() []byte { return append([]byte{settingFormat}, v.Canonical()...) }

// decode returns the value of a record. A newer version of Kiloraft may have written a format, or
// a value, that this one refuses.
func (s *Setting) decode(b []byte) (SettingValue, error) {
	r := codec.NewReader(b)
	r.Format(settingFormat)
	text := r.Rest()
	if len(text) > settingTextMax && s.Kind != SettingText {
		r.Fail("a value of %d bytes", len(text))
	}
	if err := r.Done(); err != nil {
		return SettingValue{}, fmt.Errorf("record of setting %s: %w", s.Name, err)
	}
	return s.ParseValue(StoredSettingText(s.Name, string(text)))
}

// StoredSettingText returns the value that a text in a setting's record or in a backup stands for. Releases 0.13.0 and
// 0.14.0 stored a third value of kv.trust_clocks, which reads as never.
func StoredSettingText(name, text string) string {
	if name == KVTrustClocks && text == "distant-writes" {
		return rollcall.Never.String()
	}
	return text
}

// SettingValue is a setting with its value in the cluster.
type SettingValue struct {
	Setting
	Value int64 // in the unit of Setting.Default
	Set   bool  // there is a record; otherwise Value is the default
	// Err is set if this version of Kiloraft cannot use the record. Value is the default then. A
	// node that has an older value keeps that instead.
	Err error
	// Text is the value of a SettingText; "": the default.
	Text string
	// Chosen says that ChooseSetting has written this value of etcd.compaction or etcd.history_size.
	Chosen bool
}

// Canonical returns the value as Setting.Format writes it, for settings of all kinds.
func (v *SettingValue) Canonical() string { return cmp.Or(v.Text, v.Format(v.Value)) }

// ListSettings lists all settings that this version of Kiloraft knows, in order of name. It
// ignores records of other settings, which a newer version wrote.
func (c *Catalog) ListSettings(done func([]SettingValue, error)) {
	c.ListSettingsAndBackup(func(values []SettingValue, _ BackupState, err error) { done(values, err) })
}

// BackupState has the records that every node follows besides the settings.
type BackupState struct {
	Backup  *Backup // nil: there is none
	Restore RestoreRecord
	Limited bool   // the cluster has had limits; ReadLimits has them
	Standby string // the standby's record, encoded; empty if there is none
	Err     error  // a record does not decode, and is missing here
}

// ListSettingsAndBackup is ListSettings for a node. The same read brings the records of the backup and the restore, so a cluster
// without them sends nothing more.
func (c *Catalog) ListSettingsAndBackup(done func([]SettingValue, BackupState, error)) {
	list(c, "listing settings", settingSpan(), func(r shard.Row) (shard.Row, error) { return r, nil }, func(records []shard.Row, err error) {
		if err != nil {
			done(nil, BackupState{}, err)
			return
		}
		values := make([]SettingValue, 0, len(settings))
		for _, s := range settings {
			v := SettingValue{Setting: s, Value: s.Default}
			if record, found := findValue(records, settingKey(s.Name)); found {
				v.Set = true
				if value, err := s.decode(record); err != nil {
					v.Err = err
				} else {
					v = value
				}
				choice, found := findValue(records, choiceKey(s.Name))
				v.Chosen = found && bytes.Equal(choice, record)
			}
			values = append(values, v)
		}
		done(values, findBackupState(records), nil)
	})
}

func findBackupState(records []shard.Row) BackupState {
	value, _ := findValue(records, backupKey())
	backup, backupErr := decodeBackupRecord(value)
	value, _ = findValue(records, RestoreKey())
	restore, restoreErr := DecodeRestoreRecord(value)
	_, limited := findValue(records, limitsMark().Key)
	standby, _ := findValue(records, settingKey("~standby"))
	return BackupState{Backup: backup.Backup, Restore: restore, Limited: limited, Standby: string(standby),
		Err: errors.Join(backupErr, restoreErr)}
}

func findValue(records []shard.Row, key []byte) (value []byte, found bool) {
	if i := slices.IndexFunc(records, func(r shard.Row) bool { return bytes.Equal(r.Key, key) }); i >= 0 {
		return records[i].Value, true
	}
	return nil, false
}

// SetSetting writes the value of a setting. If the name or the value is not allowed it returns an
// InvalidError that says what is, and writes nothing. The last of several writers wins. The caller
// has called Setting.CheckVersion.
func (c *Catalog) SetSetting(name, text string, done func(SettingValue, error)) {
	c.putSetting(settingKey(name), name, text, done)
}

// ChooseSetting is SetSetting for an operator. A member that starts without a flag takes back what
// that flag had set. A second record with the same value tells it that no flag did.
func (c *Catalog) ChooseSetting(name, text string, done func(SettingValue, error)) {
	if name != EtcdCompaction && name != EtcdHistorySize {
		c.SetSetting(name, text, done)
		return
	}
	c.putSetting(choiceKey(name), name, text, func(v SettingValue, err error) {
		if err != nil {
			done(v, err)
			return
		}
		c.SetSetting(name, text, done)
	})
}

// ResetSetting takes back an operator's choice. It writes memberValue, the value that a member of `kiloraft etcd` would
// write at its start. If that is empty it removes the record, which is not the same as writing the default: see
// SettingValue.Set.
func (c *Catalog) ResetSetting(name, memberValue string, done func(SettingValue, error)) {
	s, err := FindSetting(name)
	if err != nil {
		done(SettingValue{}, err)
		return
	}
	r := &request{c: c, what: "resetting setting " + name, end: func(err error) { done(SettingValue{}, err) }}
	r.run(func() {
		r.do(shard.Command{Kind: shard.KindDelete, Key: choiceKey(name)}, func(shard.Result) {
			if memberValue != "" {
				c.SetSetting(name, memberValue, done)
				return
			}
			r.do(shard.Command{Kind: shard.KindDelete, Key: settingKey(name)}, func(shard.Result) {
				done(SettingValue{Setting: s, Value: s.Default}, nil)
			})
		})
	})
}

func choiceKey(name string) []byte { return settingKey("~chosen/" + name) }

func (c *Catalog) putSetting(key []byte, name, text string, done func(SettingValue, error)) {
	fail := func(err error) { done(SettingValue{}, err) }
	s, err := FindSetting(name)
	var v SettingValue
	if err == nil {
		v, err = s.ParseValue(text)
	}
	if err != nil {
		fail(err)
		return
	}
	r := &request{c: c, what: "writing setting " + name, end: fail}
	r.run(func() {
		r.do(shard.Command{Kind: shard.KindPut, Key: key, Value: v.encode()}, func(shard.Result) {
			done(v, nil)
		})
	})
}
