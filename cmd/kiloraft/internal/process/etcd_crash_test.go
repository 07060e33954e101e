//go:build unix

package process

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/etcd/datadir"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/crashtest"
)

// crashStory is a first start of members, during which all lose their power.
type crashStory struct {
	name    string
	members int
	// thinning multiplies KILORAFT_CRASH_EVERY. Several members have more points, and take longer for each.
	thinning int
	prepare  func(*members)
	check    func(*members) // what the members had before
}

var crashStories = []crashStory{
	{"founding", 1, 1, func(*members) {}, func(*members) {}},
	{"founding of three", 3, 50, func(*members) {}, func(*members) {}},
	{"takeover", 1, 1, (*members).writeEtcdFiles, (*members).expectEtcdData},
	{"takeover of three", 3, 50, (*members).writeEtcdFiles, (*members).expectEtcdData},
	{"copy", 1, 1, (*members).putLiveCopyBack, func(m *members) { m.expect("old") }},
	{"force", 2, 1, (*members).loseTheOthers, func(m *members) { m.expect("old") }},
	{"forced takeover", 2, 4, func(m *members) { m.writeEtcdFiles(); m.forceTheFirst() }, (*members).expectEtcdData},
}

// After a crash at any moment of a first start, the same command line ends what was begun. The members then serve what
// they had before and what they have acknowledged. KILORAFT_CRASH_EVERY=n checks one crash point in n.
func TestCrashPoints(t *testing.T) {
	cputest.Long(t)
	every, err := strconv.Atoi(os.Getenv("KILORAFT_CRASH_EVERY"))
	if err != nil {
		every = 100
	}
	for _, story := range crashStories {
		t.Run(story.name, func(t *testing.T) {
			m := newMembers(t, story.members)
			story.prepare(m)
			points := m.recordStart(every * story.thinning)
			for i, point := range points {
				moved := i%2 == 1
				m.where = fmt.Sprintf("%v, moved by cp -r: %v", point, moved)
				point.Write(t, m.root, !moved)
				m.start()
				story.check(m)
				if point.Stage > 0 {
					m.expect("acknowledged")
				}
				m.put("later")
				m.expect("later")
				m.stop()
			}
			fmt.Printf("crash: %s: points=%d ok\n", story.name, len(points))
		})
	}
}

// recordStart returns the crash points of a start and a put.
func (m *members) recordStart(every int) []crashtest.Point {
	disk := crashtest.Watch(m.t, m.root, every)
	fs, sync := vfs.Default, datadir.Sync
	defer func() { vfs.Default, datadir.Sync = fs, sync }()
	vfs.Default, datadir.Sync = disk.FS(), disk.Sync
	defer func() { m.stop() }()
	m.start()
	m.put("acknowledged")
	disk.NextStage()
	return disk.Stop()
}

// putLiveCopyBack leaves a copy whose file SYNCED is ahead of its WAL.
func (m *members) putLiveCopyBack() {
	m.start()
	m.put("old")
	copied := datadir.Dir(m.t.TempDir())
	disk := crashtest.Watch(m.t, string(m.dir(0)), 1)
	disk.NextStage()
	disk.Stop()[0].Write(m.t, string(copied), false)
	m.put("after the copy")
	synced, err := os.ReadFile(filepath.Join(m.dir(0).Store(), "SYNCED"))
	m.check(err, os.WriteFile(filepath.Join(copied.Store(), "SYNCED"), synced, 0o600))
	m.stop()
	m.check(os.RemoveAll(string(m.dir(0))), os.Rename(string(copied), string(m.dir(0))))
}

func (m *members) loseTheOthers() {
	m.start()
	m.put("old")
	m.stop()
	m.forceTheFirst()
}

func (m *members) forceTheFirst() {
	m.check(os.RemoveAll(string(m.dir(1))))
	m.clientURLs, m.flags = m.clientURLs[:1], []string{"--force-new-cluster"}
}
