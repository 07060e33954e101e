package etcdimport

import (
	"context"
	"errors"
	"fmt"

	"github.com/kiloraft/kiloraft/migrate/bulkload"
)

// Way says how the first copy is written, and why.
type Way int

const (
	InBulk        Way = iota + 1 // keys keep their revisions and versions
	PutsToReplace                // Config.Replace is set
	PutsIntoUsed                 // the target was written before
)

// interrupted is a load that an earlier import has left in the target.
type interrupted struct {
	bulkload.Record
	revision int64 // of the source
}

// identityFormat has the source's revision and a digest of its keys. The ID of an etcd would not do: clusters that were started with
// the same flags have the same one. An import of a later release must understand it.
const identityFormat = "import etcd at %d with %x"

func identityOf(revision int64, digest []byte) string {
	return fmt.Sprintf(identityFormat, revision, digest)
}

// revisionOf returns the source's revision, or false if the load is not that of an import.
func revisionOf(identity string) (revision int64, ok bool) {
	var digest []byte
	_, err := fmt.Sscanf(identity, identityFormat, &revision, &digest)
	return revision, err == nil && revision > 0
}

// chooseWay looks at the target, and changes nothing.
func (m *importer) chooseWay(ctx context.Context) error {
	record, err := bulkload.Inspect(ctx, m.Target)
	switch {
	case errors.Is(err, bulkload.ErrNotNew), record != nil && record.Finished:
		m.result.Way = PutsIntoUsed
	case err != nil:
		return err
	case record == nil:
		m.result.Way = InBulk
	default:
		revision, ok := revisionOf(record.Identity)
		if !ok {
			return &bulkload.OtherLoadError{Record: *record}
		}
		m.interrupted = &interrupted{*record, revision}
		m.result.Way, m.result.Unserved = InBulk, true
	}
	if m.Replace {
		m.result.Way = PutsToReplace
	}
	return nil
}
