package server

import (
	"errors"
	"io"
	"os"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/certs"
	"github.com/kiloraft/kiloraft/internal/dialer/links"
	"github.com/kiloraft/kiloraft/internal/testkit/porttest"
)

func TestConnectionsFollowThePath(t *testing.T) {
	d := newPeerDialer(certs.Plaintext())
	defer d.close()
	d.cluster = relayCluster
	direct := links.Path{Node: 2, Address: porttest.Reserve(t)} // only the relay reaches node 2, which echoes
	if _, err := d.dial(t.Context(), direct.Address); err == nil {
		t.Fatal("the direct path works")
	}
	relayed := direct
	relayed.Relay, relayed.RelayAddress = 1, serveRelay(t, newStopSignals(), 2)().Target()[len("passthrough:///"):]
	d.Use(relayed)
	conn, silent := succeed(d.dial(t.Context(), direct.Address)), succeed(d.dial(t.Context(), direct.Address))
	defer conn.Close()
	defer silent.Close()
	echo := make([]byte, 2)
	succeed(conn.Write([]byte("hi")))
	if _, err := io.ReadFull(conn, echo); err != nil || string(echo) != "hi" {
		t.Fatalf("read %q, %v", echo, err)
	}
	// The transport gives a silent node up by a deadline.
	err := silent.SetReadDeadline(time.Now().Add(time.Millisecond))
	if _, late := silent.Read(echo); err != nil || !errors.Is(late, os.ErrDeadlineExceeded) {
		t.Errorf("setting a deadline: %v; reading after it: %v", err, late)
	}
	d.Use(direct)
	if _, err := conn.Read(echo); err == nil {
		t.Error("a connection outlives its path")
	}
}
