package load

import (
	"cmp"
	"fmt"
	"os"
	"time"

	"github.com/prometheus/procfs"
	"github.com/prometheus/procfs/blockdevice"
	"golang.org/x/sys/unix"
)

// Usage is what some processes have used since they began.
type Usage struct {
	CPU        time.Duration
	Memory     uint64 // resident now, in bytes
	PeakMemory uint64 // the most that was resident; of several processes, the sum
}

// ReadUsage adds up what processes have used. It needs Linux.
func ReadUsage(processes []int) (sum Usage, err error) {
	for _, id := range processes {
		one, err := readProcess(id)
		if err != nil {
			return sum, fmt.Errorf("what process %d uses is unknown: %w", id, err)
		}
		sum.CPU += one.CPU
		sum.Memory += one.Memory
		sum.PeakMemory += one.PeakMemory
	}
	return sum, nil
}

// Since returns what was used after before. Memory stays what it is.
func (u Usage) Since(before Usage) Usage {
	u.CPU -= before.CPU
	return u
}

func readProcess(id int) (Usage, error) {
	p, err := procfs.NewProc(id)
	if err != nil {
		return Usage{}, err
	}
	cpu, err := readCPUTime(id)
	status, statusErr := p.NewStatus()
	return Usage{cpu, status.VmRSS, status.VmHWM}, cmp.Or(err, statusErr)
}

// readCPUTime reads the clock that clock_getcpuclockid(3) returns for a process. /proc counts in ticks of 10 ms, which
// is too coarse for a short load of one client.
func readCPUTime(id int) (time.Duration, error) {
	const typeBits, schedulerClock = 3, 2
	var t unix.Timespec
	err := unix.ClockGettime(int32(^id<<typeBits|schedulerClock), &t)
	return time.Duration(t.Nano()), err
}

// TemporarySpace returns the folder of temporary files, and the bytes that are free on its disk.
func TemporarySpace() (folder string, free uint64, err error) {
	free, err = FreeSpace(os.TempDir())
	return os.TempDir(), free, err
}

// FreeSpace returns the bytes that are free on the disk of a folder.
func FreeSpace(folder string) (uint64, error) {
	var status unix.Statfs_t
	if err := unix.Statfs(folder, &status); err != nil {
		return 0, fmt.Errorf("%s: %w", folder, err)
	}
	return status.Bavail * uint64(status.Bsize), nil
}

// diskBytes returns how many bytes the disk of a folder was given since the machine was started, by
// everybody; 0 if the folder is on no disk. What the kernel counts for a process is larger by far where a
// file is overwritten in place: a whole folio for each write.
func diskBytes(folder string) (uint64, error) {
	var status unix.Stat_t
	if err := unix.Stat(folder, &status); err != nil {
		return 0, err
	}
	proc, err := blockdevice.NewDefaultFS()
	if err != nil {
		return 0, err
	}
	disks, err := proc.ProcDiskstats()
	const sectorBytes = 512
	for _, disk := range disks {
		if unix.Mkdev(disk.MajorNumber, disk.MinorNumber) == uint64(status.Dev) {
			return disk.WriteSectors * sectorBytes, nil
		}
	}
	return 0, err
}
