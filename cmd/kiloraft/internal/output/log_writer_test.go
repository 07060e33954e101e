package output

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// gatedLog takes no line until open is closed.
type gatedLog struct {
	open chan struct{}
	text strings.Builder
}

func (g *gatedLog) Write(line []byte) (int, error) {
	<-g.open
	return g.text.Write(line)
}

func TestAHangingReaderDelaysOneLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lines, lineBytes = 300, 10_000
		target, began := &gatedLog{open: make(chan struct{})}, time.Now()
		log, flush := (&Streams{Stderr: target}).ServiceLogger("info")
		for i := range lines {
			log.Info(strings.Repeat("x", lineBytes), "n", i)
		}
		flush()
		if waited := time.Since(began); waited != lineWait+flushWait {
			t.Errorf("the log has waited for %v", waited)
		}
		close(target.open)
		flush()
		held, kept := target.text.Len(), 0
		for line := range strings.Lines(target.text.String()) {
			if !strings.HasSuffix(line, fmt.Sprintf(" n=%d\n", kept)) {
				t.Fatalf("line %d is out of order", kept)
			}
			kept++
		}
		if held < backlogBytesMax || held > backlogBytesMax+2*lineBytes {
			t.Errorf("%d bytes were held", held)
		}
		log.Info("next")
		log.Info("last")
		rest := target.text.String()[held:]
		if !strings.Contains(rest, fmt.Sprint("next dropped_lines=", lines-kept)) || !strings.HasSuffix(rest, "last\n") {
			t.Errorf("after %d lines: %q", kept, rest)
		}
	})
}
