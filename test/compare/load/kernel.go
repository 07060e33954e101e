package load

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"

	"github.com/prometheus/procfs"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

// threadSwitches has how often each thread, by its ID, has left a CPU.
type threadSwitches map[int]uint64

func readSwitches(processes []int) (threadSwitches, error) {
	switches := threadSwitches{}
	for _, process := range processes {
		threads, err := procfs.AllThreads(process)
		if err != nil {
			return nil, err
		}
		for _, thread := range threads {
			status, err := thread.NewStatus()
			if errors.Is(err, fs.ErrNotExist) {
				continue // it has just ended
			}
			if err != nil {
				return nil, err
			}
			switches[thread.PID] = status.TotalCtxtSwitches()
		}
	}
	return switches, nil
}

// since leaves out the threads that have ended. Those of a Go program rarely do.
func (s threadSwitches) since(before threadSwitches) (sum uint64) {
	for thread, count := range s {
		sum += count - before[thread]
	}
	return sum
}

const syscallEvent = "raw_syscalls:sys_enter"

// countSyscalls returns how many system calls some processes make while work runs. Counting slows them down.
func countSyscalls(ctx context.Context, processes []int, work func()) (float64, error) {
	var ids []string
	for _, process := range processes {
		ids = append(ids, strconv.Itoa(process))
	}
	// perf counts while cat runs: its echo shows the start, and the end of its input is the end.
	perf := subprocess.Command(ctx, "perf", "stat", "-x,", "-e", syscallEvent, "-p", strings.Join(ids, ","), "--", "cat")
	var printed bytes.Buffer
	perf.Stderr = &printed
	input, inputErr := perf.StdinPipe()
	echo, echoErr := perf.StdoutPipe()
	if err := errors.Join(inputErr, echoErr, perf.Start()); err != nil {
		return 0, err
	}
	_, _ = input.Write([]byte{'\n'}) // Wait has the reason of an error
	if _, err := echo.Read(make([]byte, 1)); err == nil {
		work()
	}
	_ = input.Close()
	if err := perf.Wait(); err != nil {
		return 0, fmt.Errorf("perf: %w: %.200q", err, printed.String())
	}
	for line := range strings.Lines(printed.String()) {
		if count, rest, _ := strings.Cut(line, ","); strings.Contains(rest, syscallEvent) {
			return strconv.ParseFloat(count, 64)
		}
	}
	return 0, fmt.Errorf("perf has printed no count: %.200q", printed.String())
}
