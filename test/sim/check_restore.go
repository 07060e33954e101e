package sim

import (
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// applyRestore adds the rows of a restore to the model. A row may be applied again, until its shard has applied the end.
func (l *writeLog) applyRestore(position loggedOpPosition, c *shard.Command, span shard.Span) error {
	if c.Kind == shard.KindEndRestore && !c.Abort {
		l.restored = append(l.restored, span)
	}
	for row := range shard.RestoreRows(c.Value).All() {
		key, v := string(row.Key), version{revision: row.Revision, found: true, value: string(row.Value), meta: row.KeyMeta}
		write := &loggedWrite{shard: position.shard, index: position.index, op: c.Op, revision: row.Revision, kind: c.Kind}
		if slices.ContainsFunc(l.restored, func(s shard.Span) bool { return s.Contains(row.Key) }) {
			return fmt.Errorf("a row is written after the end of its restore: %v", write)
		}
		if before := l.model.versions[key]; before != nil && !slices.Equal(before, []version{v}) {
			return fmt.Errorf("%v restores %v to a key that has %v", write, v, before)
		}
		if l.model.versions[key] == nil {
			l.model.write(key, v)
			l.model.versions[key][0].meta = row.KeyMeta
			l.byValue[keyValue{key, v.value}] = write
		}
	}
	return nil
}

// isRestored reports whether a restore has written a key.
func (l *writeLog) isRestored(key string) bool {
	versions := l.model.versions[key]
	if len(versions) == 0 {
		return false
	}
	write := l.byValue[keyValue{key, versions[0].value}]
	return write != nil && write.kind == shard.KindRestore
}

// checkRestored checks that a shard whose restore has ended serves no revision from before it.
func (m *observedMachine) checkRestored(s *storage.ReplicaState) {
	if !s.Restoring() && s.GCThreshold < s.Restore.Threshold {
		m.checker.Fail("%s shard %d is restored below revision %d, and can be read from %d on", m.node, m.shard, s.Restore.Threshold, s.GCThreshold)
	}
}
