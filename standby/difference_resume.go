package standby

import (
	"context"
	"errors"
)

// A difference that resumes does not compare the keys behind its cursor again. So it resumes only if the source has
// kept running, and nobody has attached since. An attachment discards the recorded progress and the pieces that are not
// sealed, in the write that records the source's new processes.
//
// The progress of a first copy is in the record. Any other is only in this process.

// resume takes up an unfinished difference in place of an attachment, and reports whether it has.
func (s *session) resume(ctx context.Context) (bool, error) {
	d, before, record := s.history.unfinished, s.history.checked.Load(), s.status().Record
	own := d != nil && d.wroteLast(record)
	switch {
	case record.Stopped != "":
		return false, nil
	case own && s.isCopying():
		d = newDifference(s, d.saved.Load())
	case own && !d.copying && d.base == s.position(): // it goes on with its pending rows
	case len(record.Copied.GetCursor()) > 0:
		d, before = newDifference(s, record.Copied), &sighting{continuity: record.Continuity}
	default:
		return false, nil
	}
	switch err := s.history.renewSince(ctx, s.status(), before); {
	case errors.Is(err, errRestarted):
		s.cfg.Log.Warn("comparing from the first key again, because the source may have restarted")
		return false, nil
	case err != nil:
		return false, err
	}
	s.cfg.Log.Info("resuming the copy", "keys", d.progress.Keys, "revision", d.progress.Revision)
	d.session, s.history.unfinished = s, d
	return true, nil
}
