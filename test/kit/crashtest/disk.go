package crashtest

import (
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"unique"
)

// Disk watches a folder. It is safe for concurrent use.
type Disk struct {
	t     testing.TB
	root  string
	every int

	mu      sync.Mutex // held during each operation
	stopped bool
	inodes  []*inode
	random  *rand.Rand
	stage   int
	seen    map[string]bool
	points  []Point
}

// inode is a file or a folder.
type inode struct {
	file        *os.File // stays open, so that no other file gets its identity
	info        os.FileInfo
	now, synced state
}

type state struct {
	content unique.Handle[string]
	entries map[string]*inode
}

// Watch takes all that root has for durable. Of the crash points from then on it keeps one in every, at random.
func Watch(t testing.TB, root string, every int) *Disk {
	d := &Disk{t: t, root: root, every: every, seen: map[string]bool{}, random: rand.New(rand.NewPCG(rand.Uint64(), 0))}
	d.read(root)
	for _, n := range d.inodes {
		n.synced = n.now
	}
	return d
}

// NextStage raises Point.Stage. A test calls it when something was acknowledged. That moment is never left out.
func (d *Disk) NextStage() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stage++
	d.record("at the beginning of the stage", losesAll)
}

// Stop returns the crash points, in order. No two leave the same files in the same stage.
func (d *Disk) Stop() []Point {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stopped = true
	for _, n := range d.inodes {
		_ = n.file.Close()
	}
	return d.points
}

// Sync stands for f.Sync.
func (d *Disk) Sync(f *os.File) error { return d.sync(f.Name()) }

func (d *Disk) sync(path string) error {
	return d.do("sync", path, func() error {
		if !d.stopped {
			if n := d.read(path); n != nil {
				n.synced = n.now
			}
		}
		return nil
	})
}

// do runs an operation between two crash points.
func (d *Disk) do(what, path string, run func() error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	what = fmt.Sprintf("%s of .%s", what, strings.TrimPrefix(path, d.root))
	d.sample("before " + what)
	defer d.sample("after " + what)
	return run()
}

func (d *Disk) sample(when string) {
	losses := []loss{losesNothing, losesBlocks, losesContent, losesAll}
	d.record(when, slices.DeleteFunc(losses, func(loss) bool { return d.random.IntN(d.every) > 0 })...)
}

func (d *Disk) record(when string, losses ...loss) {
	if d.stopped || len(losses) == 0 {
		return
	}
	root := d.read(d.root)
	for _, l := range losses {
		p := Point{Stage: d.stage, text: fmt.Sprintf("stage %d, %s, %s", d.stage, when, l)}
		p.add(".", root, l, d.random)
		if key := p.key(); !d.seen[key] {
			d.seen[key], d.points = true, append(d.points, p)
		}
	}
}

// read updates the state of all at and below a path. It returns nil for what is gone, and for the large ballast.
func (d *Disk) read(path string) *inode {
	if filepath.Base(path) == "BALLAST" {
		return nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	info, err := f.Stat()
	d.check(err)
	n := &inode{file: f, info: info, synced: state{content: unique.Make("")}}
	if i := slices.IndexFunc(d.inodes, func(n *inode) bool { return os.SameFile(n.info, info) }); i >= 0 {
		n = d.inodes[i]
		defer f.Close()
	} else {
		d.inodes = append(d.inodes, n)
	}
	if !info.IsDir() {
		content := make([]byte, info.Size())
		_, err := io.ReadFull(f, content)
		d.check(err)
		n.now.content = unique.Make(string(content))
		return n
	}
	names, err := f.Readdirnames(0)
	d.check(err)
	n.now.entries = map[string]*inode{}
	for _, name := range names {
		if child := d.read(filepath.Join(path, name)); child != nil {
			n.now.entries[name] = child
		}
	}
	return n
}

func (d *Disk) check(err error) {
	if err != nil {
		d.t.Error(err)
	}
}
