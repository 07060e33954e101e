package force

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/kiloraft/kiloraft/etcd/datadir"
	"github.com/kiloraft/kiloraft/test/kit/crashtest"
)

// A note that came back would make the next flag look old.
func TestARemovedNoteStaysAwayAfterALossOfPower(t *testing.T) {
	dir := t.TempDir()
	note := NoteOf(filepath.Join(dir, "store"))
	if err := note.Write(); err != nil {
		t.Fatal(err)
	}
	disk := crashtest.Watch(t, dir, 1)
	datadir.Sync = disk.Sync
	defer func() { datadir.Sync = (*os.File).Sync }()
	err := note.Remove()
	disk.NextStage()
	points := disk.Stop()
	points[len(points)-1].Write(t, dir, true)
	if err != nil || note.Exists() {
		t.Errorf("the note is back; %v", err)
	}
}
