package output

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A state that lasts is logged once a minute, with the number of lines that were left out.
func TestLogsDoNotRepeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b bytes.Buffer
		log := (&Streams{Stderr: &b}).Logger("debug").With("node", 1)
		for i := range 200 { // for 66 s
			log.Warn("cannot connect to a node", "peer", 2, "err", errors.New("read 127.0.0.1:"+strings.Repeat("5", i%7)+": refused"))
			log.Warn("cannot connect to a node", "peer", 3, "err", errors.New("refused"))
			time.Sleep(330 * time.Millisecond)
		}
		log.Warn("cannot connect to a node", "peer", 3, "err", errors.New("the certificate has expired"))
		log.With("node", 2).Warn("cannot connect to a node", "peer", 3, "err", errors.New("refused"))
		if got := strings.Count(b.String(), "\n"); got != 6 || strings.Count(b.String(), "repeated=181") != 2 {
			t.Errorf("%d lines:\n%s", got, b.String())
		}
		b.Reset()
		for range 3 {
			log.Log(t.Context(), slog.LevelDebug, "a detail")
		}
		if got := strings.Count(b.String(), "\n"); got != 3 {
			t.Errorf("%d debug lines:\n%s", got, b.String())
		}
	})
}
