package repository

import (
	"cmp"
	"context"
	"errors"
	"path"
	"reflect"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/backup/location"
	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// deletesMax bounds the deletes that are under way.
	deletesMax = 16
	// denialsMax is the number of denied deletes after which the rest of a series is taken to be locked.
	denialsMax = 16
)

// decodeMark reads a mark of expiry or of a setback. Its name says everything.
func decodeMark(*codec.Reader) struct{} { return struct{}{} }

// readExpiry sets firstKept. Only a sealed mark counts, so that no stray file hides a backup.
func (c *Chain) readExpiry(ctx context.Context) error {
	for _, mark := range slices.Backward(c.expiries) {
		_, err := readFile(ctx, c.repository, fullName(c.ID, mark.name), decodeMark)
		if err == nil {
			c.firstKept = mark.name.(expiryName).firstKept()
		}
		if !isUnreadable(err) {
			return err
		}
	}
	return nil
}

func (c *Chain) hasExpiredWhole() bool { return c.firstKept.start == shard.MaxRevision }

// hasExpired reports whether a file that an events file names may be gone without being lost.
func (c *Chain) hasExpired(name fileName) bool {
	switch n := name.(type) {
	case manifestName:
		return n.compare(c.firstKept) < 0
	case overflowName:
		return n.upTo <= c.firstKept.start
	case stateName:
		kept, found := c.stateAt(c.firstKept.start, c.firstKept.time)[n.section]
		return c.hasExpiredWhole() || found && n.compare(kept) < 0
	}
	return false
}

// delete deletes the chosen files, which precede a full backup. It first writes the mark that says so. From then on no
// window has them, and Verify does not miss them, wherever the process is killed.
func (c *Chain) delete(ctx context.Context, firstKept manifestName, chosen func(fileName) bool, d *deletion) error {
	marked := c.firstKept.compare(firstKept) == 0
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(deletesMax)
	for file := range c.files() {
		if !chosen(file.name) || groupCtx.Err() != nil {
			continue
		}
		if !marked {
			if err := c.Writer().write(ctx, expiryName{firstKept.start, firstKept.time, firstKept.id}, newPayload()); err != nil {
				return err
			}
			marked = true
		}
		if !d.isDenied(c.ID, file.name) {
			group.Go(func() error { return d.remove(groupCtx, c, file) })
		}
	}
	return cmp.Or(group.Wait(), ctx.Err())
}

// deleteWhole deletes the chain, and its mark last.
func (c *Chain) deleteWhole(ctx context.Context, d *deletion) error {
	mark, earlier := expiryName{start: shard.MaxRevision}, d.denials
	err := c.delete(ctx, mark.firstKept(), func(name fileName) bool { return name != mark }, d)
	if err != nil || d.denials > earlier {
		return err
	}
	d.Chains++
	return d.remove(ctx, c, listedFile{name: mark})
}

// A deletion is the deletes of one Expire. It goes on after a denial: a bucket that locks files for longer than Keep
// denies the young ones, and allows those that earlier calls had to leave.
type deletion struct {
	mu sync.Mutex
	Expired
	denials  int
	bySeries map[series]int
	denial   error // the first
}

// A series is files that Chain.files yields the oldest first, or that are of one age.
type series struct {
	folder  string
	kind    reflect.Type
	section string
}

func seriesOf(chain ChainID, name fileName) series {
	state, _ := name.(stateName)
	return series{folder: path.Dir(fullName(chain, name)), kind: reflect.TypeOf(name), section: string(state.section)}
}

// isDenied reports whether the rest of a file's series is not worth trying.
func (d *deletion) isDenied(chain ChainID, name fileName) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.denials > 0 && d.bySeries[seriesOf(chain, name)] >= denialsMax
}

func (d *deletion) remove(ctx context.Context, c *Chain, file listedFile) error {
	err := c.repository.location.Delete(ctx, fullName(c.ID, file.name))
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case errors.Is(err, location.ErrDenied):
		d.denials++
		d.bySeries[seriesOf(c.ID, file.name)]++
		d.denial = cmp.Or(d.denial, err)
	case err != nil:
		return err
	case file.name != expiryName{start: shard.MaxRevision}:
		if m, ok := file.name.(manifestName); ok && !m.partial {
			d.FullBackups++
		}
		d.Files++
		d.Bytes += file.size
	}
	return nil
}

// err returns ErrKept if a delete was denied.
func (d *deletion) err() error {
	if d.denial == nil {
		return nil
	}
	return refuse(ErrKept, "the location keeps expired files, and they are tried again after the next full backup; "+
		"if it locks files for some time, keep backups as long: %v", d.denial)
}
