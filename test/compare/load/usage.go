package load

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Usage is what some processes have used since they began.
type Usage struct {
	CPU        time.Duration
	Memory     uint64 // resident now, in bytes
	PeakMemory uint64 // the most that was resident; of several processes, the sum
}

// clockTick is the unit of processor time in /proc. It is the same on all architectures that Go runs
// on.
const clockTick = 10 * time.Millisecond

// ReadUsage adds up what processes have used. It needs Linux.
func ReadUsage(processes []int) (sum Usage, err error) {
	for _, id := range processes {
		one, err := readProcess("/proc/" + strconv.Itoa(id))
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

func readProcess(folder string) (u Usage, err error) {
	stat, err := os.ReadFile(folder + "/stat")
	if err != nil {
		return u, err
	}
	// The second field is a name in parentheses, which may contain anything.
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	const userTime, systemTime = 14 - 3, 15 - 3 // proc(5) counts from 1, and fields begins with the third
	if len(fields) <= systemTime {
		return u, fmt.Errorf("%s/stat has %d fields", folder, len(fields))
	}
	for _, field := range fields[userTime : systemTime+1] {
		ticks, err := strconv.ParseInt(field, 10, 64)
		if err != nil {
			return u, err
		}
		u.CPU += time.Duration(ticks) * clockTick
	}
	now, err := readNumber(folder+"/status", "VmRSS:")
	if err != nil {
		return u, err
	}
	peak, err := readNumber(folder+"/status", "VmHWM:")
	u.Memory, u.PeakMemory = now<<10, peak<<10
	return u, err
}

// readNumber returns the number that follows a name at the beginning of a line.
func readNumber(path, name string) (uint64, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(text)) {
		if rest, found := strings.CutPrefix(line, name); found {
			return strconv.ParseUint(strings.Fields(rest + " -")[0], 10, 64)
		}
	}
	return 0, fmt.Errorf("%s has no %s", path, name)
}

// TemporarySpace returns the folder of temporary files, and the bytes that are free on its disk.
func TemporarySpace() (folder string, free uint64, err error) {
	var status unix.Statfs_t
	if err := unix.Statfs(os.TempDir(), &status); err != nil {
		return "", 0, fmt.Errorf("%s: %w", os.TempDir(), err)
	}
	return os.TempDir(), status.Bavail * uint64(status.Bsize), nil
}

// diskBytes returns how many bytes the disk of a folder was given since the machine was started, by
// everybody; 0 if the folder is on no disk. What the kernel counts for a process is larger by far where a
// file is overwritten in place: a whole folio for each write.
func diskBytes(folder string) (uint64, error) {
	var status unix.Stat_t
	if err := unix.Stat(folder, &status); err != nil {
		return 0, err
	}
	text, err := os.ReadFile("/proc/diskstats")
	if err != nil {
		return 0, err
	}
	major, minor := strconv.Itoa(int(unix.Major(uint64(status.Dev)))), strconv.Itoa(int(unix.Minor(uint64(status.Dev))))
	const sectorsWritten, sectorBytes = 9, 512
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) > sectorsWritten && f[0] == major && f[1] == minor {
			sectors, err := strconv.ParseUint(f[sectorsWritten], 10, 64)
			return sectors * sectorBytes, err
		}
	}
	return 0, nil
}
