package disk

import (
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

type freeSpaceFS struct {
	vfs.FS
	free uint64
}

func (fs freeSpaceFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: fs.free}, nil
}

func TestBoundsOfLingering(t *testing.T) {
	const fileBytes, ample = lingerBytesMax / 4, 1 << 40
	for name, c := range map[string]struct {
		files        int
		free         uint64
		age          time.Duration
		names, whole int // the newest ones
	}{
		"within all bounds": {4, ample, 0, 4, 4},
		"too many bytes":    {6, ample, 0, 6, 4},
		"too many names":    {lingerNamesMax + 2, ample, 0, lingerNamesMax, 4},
		"little space":      {4, fileBytes * lingerFreeFraction, 0, 4, 1},
		"a low disk":        {4, lingerFreeBytesMin - 1, 0, 4, 0},
		"old content":       {4, ample, lingerContentTime + time.Minute, 4, 0},
		"old names":         {4, ample, time.Hour, 0, 0},
	} {
		fs, began := &LingerFS{FS: freeSpaceFS{vfs.NewMem(), c.free}, wake: make(chan struct{})}, time.Now()
		for i := range c.files {
			f, err := fs.Create(fmt.Sprint(i), vfs.WriteCategoryUnspecified)
			if err == nil {
				_, err = f.Write([]byte{1})
			}
			if err != nil || f.Close() != nil || fs.removeLater(fmt.Sprint(i), fileBytes) != nil {
				t.Fatal(name, err)
			}
		}
		fs.sweep(began.Add(c.age))
		for i := range c.files {
			info, err := fs.Stat(fmt.Sprint(i))
			named, whole := err == nil, err == nil && info.Size() > 0
			if named != (i >= c.files-c.names) || whole != (i >= c.files-c.whole) {
				t.Errorf("%s: file %d has its name: %v, its content: %v", name, i, named, whole)
			}
		}
	}
}
