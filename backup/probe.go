package backup

import (
	"context"

	"github.com/kiloraft/kiloraft/backup/repository"
)

// probesRemovedMax bounds the probes that one probe removes. It exceeds 1, so that those left behind become fewer.
const probesRemovedMax = 8

// probe shows whether the repository can be written. Its file has a new name each time, because a write-once bucket lets
// nobody replace one. What such a bucket keeps, later probes remove, the oldest first.
func (p *process) probe(ctx context.Context) error {
	if err := p.repository.Check(ctx); err != nil { // an unmounted folder can be written, too
		return err
	}
	if err := p.Location.Put(ctx, repository.NewProbeName(p.now()), []byte("kiloraft\n")); err != nil {
		return err
	}
	removed := 0
	for file, err := range p.Location.List(ctx, repository.ProbePrefix) {
		if err == nil {
			err = p.Location.Delete(ctx, file.Name)
		}
		if err != nil {
			p.Log.Warn("cannot delete a file; old backups cannot expire until the location allows deletes",
				"error", err)
		}
		if removed++; err != nil || removed == probesRemovedMax {
			break
		}
	}
	return nil
}
