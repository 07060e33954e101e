package backup

import (
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/client"
)

func TestCopyGivesWayToWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fullCopy{chain: new(chain), pageBytes: pageBytesMax, busy: semaphore.NewWeighted(busyCopiersMax)}
		for _, step := range []struct {
			revision client.Revision // a second after the one before
			watched  client.Revision
			yields   bool
		}{{1_000_000, 0, false}, {1_000_199, 0, false}, {1_000_400, 0, true}, {1_000_400, 1_000_599, false}, {1_000_400, 1_000_600, true}} {
			time.Sleep(time.Second)
			f.chain.timestamps.add(repository.Timestamp{Revision: step.revision}, routine)
			f.chain.timestamps.noteWatched(step.watched)
			turn, err := f.beginTurn(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			alone := !f.busy.TryAcquire(1)
			if !alone {
				f.busy.Release(1)
			}
			time.Sleep(time.Microsecond)
			worked := time.Now()
			turn.end(t.Context())
			rest := time.Since(worked)
			if alone != step.yields || (turn.pageBytes < pageBytesMax) != step.yields || (rest > 0) != step.yields {
				t.Errorf("at revision %d a copier is alone: %t, reads %d bytes, and rests %v", step.revision, alone, turn.pageBytes, rest)
			}
		}
	})
}
