package e2e

import (
	"testing"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/client/clienttest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// TestClientSuite runs the test suite of package client against real processes.
func TestClientSuite(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 3, 8)
	clienttest.Run(t, func(*testing.T) *client.Client { return c.client() })
}
