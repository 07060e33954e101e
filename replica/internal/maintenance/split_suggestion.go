package maintenance

import "github.com/kiloraft/kiloraft/shard"

// SplitSuggestion is the key at which a leader suggests to split its shard. The zero value
// suggests no split.
type SplitSuggestion struct {
	Key    []byte // a full key within the shard, past its start; empty if no key is good enough
	Reason string // SplitBySize or SplitByLoad: what the shard has too much of
	// Refusal explains why a split would not help, if Key is empty.
	Refusal string
}

const (
	SplitBySize = "size"
	SplitByLoad = "load"
)

// SplitSuggestion returns the leader's suggestion. One by size takes precedence: placement may refuse one by load for as
// long as the load lasts. Where it postpones one by size, Crossings has the other key. A key that was found before the last
// split is ignored.
func (t *Tracker) SplitSuggestion(byLoad bool) SplitSuggestion {
	status := t.replica.Status()
	if !status.canSuggestSplit() {
		return SplitSuggestion{}
	}
	var load, size SplitSuggestion
	version, limit := status.Descriptor.Epoch.Version, uint64(t.m.measurer.limit.Load())
	if byLoad {
		load = t.suggestionByLoad(status)
	}
	if m := t.measured.Load(); m != nil && m.version == version && limit != 0 && grown(m.bytes) > limit {
		if _, bytes := t.Estimate(); bytes > limit {
			size = SplitSuggestion{Key: m.splitKey, Reason: SplitBySize, Refusal: m.refusal}
		}
	}
	if len(size.Key) == 0 && load.Reason != "" {
		return load
	}
	return size
}

func (t *Tracker) suggestionByLoad(status Status) SplitSuggestion {
	l := t.load.report.Load()
	if l == nil || l.version != status.Descriptor.Epoch.Version || (l.splitKey == nil && l.refusal == "") {
		return SplitSuggestion{}
	}
	return SplitSuggestion{Key: l.splitKey, Reason: SplitByLoad, Refusal: l.refusal}
}

// canSuggestSplit reports whether this is the leader of a shard that may be split. The meta shard is never split.
func (s Status) canSuggestSplit() bool {
	return s.Descriptor != nil && s.Descriptor.Span.Start[0] == shard.UserKeyspace && s.Leading
}
