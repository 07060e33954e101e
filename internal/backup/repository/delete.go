package repository

import (
	"cmp"
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// deletesMax bounds the deletes that are under way.
const deletesMax = 16

// decodeExpiry reads a mark of expiry. Its name says everything.
func decodeExpiry(*codec.Reader) struct{} { return struct{}{} }

// readExpiry sets firstKept. Only a sealed mark counts, so that no stray file hides a backup.
func (c *Chain) readExpiry(ctx context.Context) error {
	for _, mark := range slices.Backward(c.expiries) {
		_, err := readFile(ctx, c.repository, fullName(c.ID, mark.name), decodeExpiry)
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
func (c *Chain) delete(ctx context.Context, firstKept manifestName, chosen func(fileName) bool, expired *Expired) error {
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
		group.Go(func() error { return c.repository.location.Delete(groupCtx, fullName(c.ID, file.name)) })
		if m, ok := file.name.(manifestName); ok && !m.partial {
			expired.FullBackups++
		}
		expired.Files++
		expired.Bytes += file.size
	}
	return cmp.Or(group.Wait(), ctx.Err())
}

// deleteWhole deletes the chain, and its mark last.
func (c *Chain) deleteWhole(ctx context.Context, expired *Expired) error {
	mark := expiryName{start: shard.MaxRevision}
	if err := c.delete(ctx, mark.firstKept(), func(name fileName) bool { return name != mark }, expired); err != nil {
		return err
	}
	expired.Chains++
	return c.repository.location.Delete(ctx, fullName(c.ID, mark))
}
