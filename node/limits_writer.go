package node

import (
	"cmp"

	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
)

// limitsChangesMax bounds the changes of the limits that wait at a node, and so those of one commit.
const limitsChangesMax = 256

// limitsEdit is the edit of catalog.ChangeLimits.
type limitsEdit = func(current *limits.Set) (*limits.Set, error)

// limitsWriter has one commit of the limits under way at a time. The changes that arrive meanwhile share the next one
// (group commit). Each commit writes all limits, so changes that raced would mostly lose. It belongs to one queue.
type limitsWriter struct {
	commit func(edit limitsEdit, done func(*catalog.LimitsRecord, error))

	committing bool
	waiting    []*limitsChange
}

type limitsChange struct {
	edit    limitsEdit
	done    func(*catalog.LimitsRecord, error)
	refusal error // of the last run of edit
}

func (w *limitsWriter) change(edit limitsEdit, done func(*catalog.LimitsRecord, error)) {
	if len(w.waiting) == limitsChangesMax {
		done(nil, shard.ErrBusy)
		return
	}
	if w.waiting = append(w.waiting, &limitsChange{edit: edit, done: done}); !w.committing {
		w.commitWaiting()
	}
}

// commitWaiting leaves out the changes whose edits fail, and commits the others.
func (w *limitsWriter) commitWaiting() {
	group := w.waiting
	if w.waiting, w.committing = nil, len(group) > 0; !w.committing {
		return
	}
	w.commit(func(set *limits.Set) (*limits.Set, error) {
		for _, c := range group {
			next, err := c.edit(set)
			if c.refusal = err; err == nil {
				set = next
			}
		}
		return set, nil
	}, func(record *catalog.LimitsRecord, commitErr error) {
		w.commitWaiting()
		for _, c := range group {
			if err := cmp.Or(commitErr, c.refusal); err != nil {
				c.done(nil, err)
			} else {
				c.done(record, nil)
			}
		}
	})
}
