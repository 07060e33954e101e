package load

import (
	"cmp"

	"github.com/prometheus/procfs"
)

// Activity is the Usage of one process, with its input and output in bytes.
type Activity struct {
	Usage
	DiskRead      uint64 // what the page cache did not have
	Read, Written uint64 // in system calls, also on sockets
	Descriptors   int    // open now
}

// ReadActivity returns what a process has done since it began. It needs Linux.
func ReadActivity(process int) (Activity, error) {
	p, err := procfs.NewProc(process)
	if err != nil {
		return Activity{}, err
	}
	usage, err := readProcess(process)
	io, ioErr := p.IO()
	descriptors, descriptorsErr := p.FileDescriptorsLen()
	return Activity{usage, io.ReadBytes, io.RChar, io.WChar, descriptors}, cmp.Or(err, ioErr, descriptorsErr)
}

// Since returns what was done after before. Memory and descriptors stay what they are.
func (a Activity) Since(before Activity) Activity {
	a.Usage = a.Usage.Since(before.Usage)
	a.DiskRead -= before.DiskRead
	a.Read -= before.Read
	a.Written -= before.Written
	return a
}
