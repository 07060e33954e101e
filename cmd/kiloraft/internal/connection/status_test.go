package connection

import (
	"context"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/certs"
	"github.com/kiloraft/kiloraft/internal/porttest"
)

// Whoever waits for a cluster that does not answer is told so.
func TestWaitingSaysWhyThereIsNoStatus(t *testing.T) {
	address := porttest.Reserve(t)
	c, err := Dial(Target{Endpoints: []string{address}, Creds: certs.Plaintext()})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithCancel(context.Background())
	var reason error
	_, err = c.WaitForStatus(ctx, FullyReplicated, func(_ *kiloraftpb.StatusResponse, err error) { reason = err; cancel() })
	if err == nil || reason == nil || !strings.Contains(reason.Error(), address+" does not serve") {
		t.Errorf("%v, after %v", err, reason)
	}
}
