package server_test

import (
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

type nodeLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *nodeLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(line)
}

// await repeats do until the log has a text.
func (l *nodeLog) await(t *testing.T, want string, do func()) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		do()
		l.mu.Lock()
		text := l.text.String()
		l.mu.Unlock()
		if strings.Contains(text, want) {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("no %q in the log:\n%s", want, text)
		}
	}
}

// startLogged starts a cluster, and returns the log of its first node.
func startLogged(t *testing.T, nodes int) (*clustertest.Cluster, *nodeLog) {
	log := new(nodeLog)
	return clustertest.Start(t, clustertest.Config{Nodes: nodes, Change: func(c *server.Config) {
		if len(c.Join) == 0 {
			c.Logger = slog.New(slog.NewTextHandler(log, nil))
		}
	}}), log
}

func TestLostQuorumIsLogged(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c, log := startLogged(t, 3)
	log.await(t, "the meta shard has elected a leader", func() {})
	c.StopNode(1)
	c.StopNode(2)
	log.await(t, `level=WARN msg="no quorum;`, func() {})
	c.StartNode(1)
	log.await(t, `msg="quorum is restored; this node is serving requests again" duration=`, func() {})
}

func TestLogLevelSetting(t *testing.T) {
	t.Parallel()
	c, log := startLogged(t, 1)
	request := &pb.SetSettingRequest{Name: "log.level", Value: "debug"}
	if _, err := pb.NewAdminClient(c.Conn()).SetSetting(t.Context(), request); err != nil {
		t.Fatal(err)
	}
	client := c.Client()
	log.await(t, `level=DEBUG msg="request stats"`, func() {
		if _, err := client.Put(t.Context(), []byte("k"), nil); err != nil {
			t.Fatal(err)
		}
	})
}

func TestLogLevelSettingSaysThatItOverridesTheFlag(t *testing.T) {
	t.Parallel()
	c, log := startLogged(t, 1)
	for _, level := range []string{"error", "warn"} {
		request := &pb.SetSettingRequest{Name: "log.level", Value: level}
		if _, err := pb.NewAdminClient(c.Conn()).SetSetting(t.Context(), request); err != nil {
			t.Fatal(err)
		}
		log.await(t, "log.level overrides --log-level; to undo that, run `kiloraft settings set log.level default`\" "+
			"value="+level, func() {})
	}
}
