package backup

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/backup/repository"
)

func TestCopyGivesWayToWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fullCopy{chain: new(chain), pageBytes: pageBytesMax}
		for _, step := range []struct {
			revision client.Revision // a second after the one before
			yields   bool
		}{{1_000_000, false}, {1_000_199, false}, {1_000_399, true}, {1_000_399, false}} {
			time.Sleep(time.Second)
			f.chain.timestamps.add(repository.Timestamp{Revision: step.revision}, routine)
			if weight, page := f.pace(); (weight == busyCopiersMax) != step.yields || (page < pageBytesMax) != step.yields {
				t.Errorf("at revision %d a copier takes %d, and pages of %d bytes", step.revision, weight, page)
			}
		}
	})
}
