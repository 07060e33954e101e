package crashtest

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"unique"
)

// loss is what a crash does to all that was not synced.
type loss string

const (
	losesNothing loss = "killed"
	losesBlocks  loss = "some unsynced blocks are lost"
	losesContent loss = "unsynced content is lost"
	losesAll     loss = "unsynced content and names are lost"
)

// Point is what one crash leaves.
type Point struct {
	Stage int // the number of calls of Disk.NextStage before it

	text  string
	names []name // a folder comes before its files
}

type name struct {
	path    string
	inode   *inode
	content unique.Handle[string]
}

func (p Point) String() string { return p.text }

// key has the addresses of inodes and contents, which are equal only if these are.
func (p Point) key() string { return fmt.Sprint(p.Stage, p.names) }

func (p *Point) add(path string, n *inode, l loss, random *rand.Rand) {
	left := n.now
	switch {
	case l == losesAll:
		left = n.synced
	case n.info.IsDir(): // file systems journal names in order, so an earlier point shows a part of them
	case l == losesContent:
		left.content = n.synced.content
	case l == losesBlocks && n.now.content != n.synced.content:
		before, now := []byte(n.synced.content.Value()), []byte(n.now.content.Value())
		left.content = unique.Make(string(TearBlocks(before, now, func() bool { return random.IntN(2) == 0 })))
	}
	if n.info.IsDir() {
		left.content = unique.Handle[string]{}
	}
	p.names = append(p.names, name{path, n, left.content})
	for _, entry := range slices.Sorted(maps.Keys(left.entries)) {
		p.add(filepath.Join(path, entry), left.entries[entry], l, random)
	}
}

// Write replaces the folder dir with the point's. Without hardLinks it is what `cp -r` makes of that.
func (p Point) Write(t testing.TB, dir string, hardLinks bool) {
	t.Helper()
	err := os.RemoveAll(dir)
	written := map[*inode]string{}
	for _, n := range p.names {
		path := filepath.Join(dir, n.path)
		switch {
		case err != nil: // reported below
		case n.inode.info.IsDir():
			err = os.Mkdir(path, 0o700)
		case hardLinks && written[n.inode] != "":
			err = os.Link(written[n.inode], path)
		default:
			written[n.inode], err = path, os.WriteFile(path, []byte(n.content.Value()), 0o600)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TearBlocks returns now without some of the blocks in which it differs from before.
func TearBlocks(before, now []byte, kept func() bool) []byte {
	const block = 4096
	torn := bytes.Clone(before)
	for i := 0; i < len(now); i += block {
		end := min(i+block, len(now))
		if end <= len(before) && bytes.Equal(before[i:end], now[i:end]) || !kept() {
			continue
		}
		if grow := end - len(torn); grow > 0 {
			torn = append(torn, make([]byte, grow)...)
		}
		copy(torn[i:], now[i:end])
	}
	return torn
}
