package cluster

import (
	"io"
	"net"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// A load balancer accepts a connection, and closes it if the node that it has chosen is down.
func TestBalancerWithANodeThatIsDown(t *testing.T) {
	node := clitest.Serve(t, &clitest.Cluster{})
	balancer, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer balancer.Close()
	go func() {
		for down := true; ; down = false {
			front, err := balancer.Accept()
			if err != nil {
				return
			}
			if !down {
				if back, err := net.Dial("tcp", node); err == nil {
					go func() { _, _ = io.Copy(front, back) }()
					_, _ = io.Copy(back, front)
					_ = back.Close()
				}
			}
			_ = front.Close()
		}
	}()
	clitest.Command{}.Run(t, "node", "list", "--endpoints", balancer.Addr().String()).Succeeds(t)
}

func TestEndpointsAsPeopleTypeThem(t *testing.T) {
	one := clitest.Serve(t, &clitest.Cluster{Status: clitest.HealthyStatus()})
	for _, text := range []string{"http://" + one, "HTTP://" + one + "/", one + ",", one + "\r", one + " " + one, `"` + one + `"`, porttest.Reserve(t) + ", " + one + " ", strings.Replace(one, "127.0.0.1", "LOCALHOST", 1)} {
		clitest.Command{}.Run(t, "status", "--endpoints", text).Succeeds(t)
		env := map[string]string{"KILORAFT_ENDPOINTS": text, "KILORAFT_TIMEOUT": "1 min\r", "KILORAFT_OUTPUT": "JSON\r", "KILORAFT_CERTS_DIR": "\r", "KILORAFT_CLIENT": " "}
		if r := (clitest.Command{Env: env}).Run(t, "status"); r.Code != cli.ExitDone || !strings.HasPrefix(r.Stdout, "{") {
			t.Errorf("KILORAFT_ENDPOINTS=%q: %+v", text, r)
		}
	}
}
