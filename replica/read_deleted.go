package replica

import (
	"errors"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// errManyDeletedKeys ends the first evaluation of a batch that only reads.
var errManyDeletedKeys = errors.New("a range has many deleted keys that no read has passed")

// shortScanView fails at a page that has only deleted keys. A batch cannot end at such a page, as a scan does.
type shortScanView struct {
	view
	failed bool
}

func (v *shortScanView) Scan(o storage.ScanOptions) (rows []shard.Row, resume []byte, err error) {
	if rows, resume, err = v.view.Scan(o); err == nil && len(rows) == 0 && resume != nil {
		v.failed, err = true, errManyDeletedKeys
	}
	return rows, resume, err
}

// passDeletedKeys lets a check walk the ranges of a batch that only reads, and then repeats the read, which jumps over
// the deleted keys. Otherwise the batch would hold a worker of all scans meanwhile. Nothing is refused.
func (rd *read) passDeletedKeys() {
	rd.passedDeleted = true
	k := &widthCheck{r: rd.r, left: shard.DeleteRangeVersionsMax}
	k.start(&rd.command, rd.retry)
}
