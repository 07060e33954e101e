package bulkload

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
)

// pauses are values that stop work which a cluster needs. Somebody has set them for a while, and for a reason that has ended with
// the old cluster.
var pauses = map[string]struct{ value, effect string }{
	catalog.PlacementPaused: {"true", "no new replicas, splits or repairs"},
	catalog.KVDropRate:      {"0", "no garbage collection"},
}

// ownSettings follow from a cluster's machines and their flags, and not from its data.
var ownSettings = []string{catalog.PlacementReplicas, catalog.EtcdCompaction, catalog.EtcdHistorySize}

// whyNotSet returns why a setting of the source is left out, or "". has is the target's setting; nil: it has no such setting.
func whyNotSet(name, value string, has *pb.Setting) string {
	switch pause, known := pauses[name]; {
	case has == nil:
		return "this cluster has no such setting"
	case has.Set && has.Value != value: // whoever has prepared the new cluster knows its machines
		return "it is set to " + has.Value + " in this cluster"
	case known && value == pause.value:
		return "the cluster would have " + pause.effect
	}
	return ""
}

// withoutEtcdsPeriod leaves out a kv.retention that --auto-compaction-retention had set, below cluster version 9. The
// target has that period in etcd.compaction, where a Compact cuts it short.
func withoutEtcdsPeriod(saved map[string]string, has map[string]*pb.Setting) map[string]string {
	if saved[catalog.EtcdCompaction] == "" && saved[catalog.KVRetention] == has[catalog.EtcdCompaction].GetValue() {
		saved = maps.Clone(saved)
		delete(saved, catalog.KVRetention)
	}
	return saved
}

func (l *loader) targetSettings(ctx context.Context) (map[string]*pb.Setting, error) {
	listed, err := Call(ctx, l.target, l.target.Cluster.ListSettings, &pb.ListSettingsRequest{})
	settings := map[string]*pb.Setting{}
	for _, s := range listed.GetSettings() {
		settings[s.Name] = s
	}
	return settings, err
}

// sourceSetting returns the value of a setting in the source, which an earlier release may have stored.
func (l *loader) sourceSetting(name string) string {
	return catalog.StoredSettingText(name, l.source.Settings[name])
}

// writeSetting gives the target a setting of the source. If it leaves the setting out, it says why.
func (l *loader) writeSetting(ctx context.Context, name string, has *pb.Setting) (whyNot string, err error) {
	value := l.sourceSetting(name)
	if whyNot = whyNotSet(name, value, has); whyNot != "" || has.Set {
		return whyNot, nil
	}
	_, err = Call(ctx, l.target, l.target.Admin.SetSetting, &pb.SetSettingRequest{Name: name, Value: value})
	if _, refused := errors.AsType[*shard.InvalidError](err); refused {
		return err.Error(), nil
	}
	return "", err
}

// writeLayoutSettings writes two settings ahead of the others, and returns split.size in the target. With its default,
// placement might make more shards than the source allows. And further replicas are cheap while shards are empty.
func (l *loader) writeLayoutSettings(ctx context.Context) (int64, error) {
	has, err := l.targetSettings(ctx)
	for _, name := range []string{catalog.PlacementReplicas, catalog.SplitSize} {
		if _, set := l.source.Settings[name]; set && err == nil {
			if _, err = l.writeSetting(ctx, name, has[name]); err == nil { // writeSettings warns
				has, err = l.targetSettings(ctx)
			}
		}
	}
	if err != nil {
		return 0, err
	}
	return input.ParseSize(has[catalog.SplitSize].GetValue())
}

// writeSettings writes the source's settings. One that is left out causes a warning: it must not keep the data from being served.
func (l *loader) writeSettings(ctx context.Context) error {
	has, err := l.targetSettings(ctx)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(withoutEtcdsPeriod(l.source.Settings, has))) {
		switch whyNot, err := l.writeSetting(ctx, name, has[name]); {
		case err != nil:
			return err
		case whyNot != "":
			l.options.Warn(leftOut(name, l.sourceSetting(name), whyNot))
		}
	}
	return nil
}

func leftOut(name, value, whyNot string) string {
	return fmt.Sprintf("warning: the setting %q was %q, and is left out: %s", name, value, whyNot)
}

// SettingsOptions are those of ReplaceSettings.
type SettingsOptions struct {
	DryRun bool // only a dry run warns of what it can foresee
	Warn   func(text string)
}

// ReplaceSettings gives a cluster in use the settings of a source, and all others their defaults. It returns the number
// of changes. Those of ownSettings stay if they are set, and so does a pause: somebody who knows today's machines has
// chosen them.
func (t Target) ReplaceSettings(ctx context.Context, saved map[string]string, o SettingsOptions) (changed int, _ error) {
	l := &loader{target: t, source: Source{Settings: map[string]string{}}}
	has, err := l.targetSettings(ctx)
	if err != nil {
		return 0, err
	}
	for name, s := range has {
		l.source.Settings[name] = s.Default
		s.Set = s.Set && (slices.Contains(ownSettings, name) || s.Value == pauses[name].value)
	}
	maps.Copy(l.source.Settings, withoutEtcdsPeriod(saved, has))
	for _, name := range slices.Sorted(maps.Keys(l.source.Settings)) {
		value := l.sourceSetting(name)
		whyNot := whyNotSet(name, value, has[name])
		switch {
		case has[name].GetValue() == value, whyNot != "" && !o.DryRun:
			continue
		case !o.DryRun:
			if whyNot, err = l.writeSetting(ctx, name, has[name]); err != nil {
				return changed, err
			}
		}
		if whyNot == "" {
			changed++
		} else {
			o.Warn(leftOut(name, value, whyNot))
		}
	}
	return changed, nil
}
