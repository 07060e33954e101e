package certs

import (
	"flag"
	"io"
	"net"
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var update = flag.Bool("update", false, "write the golden files")

func TestFormatOfPlaintextPreface(t *testing.T) {
	client, server := net.Pipe()
	go func() {
		defer client.Close()
		if _, _, err := ForProtocol(Plaintext(), "kiloraft-protocol/1").ClientHandshake(t.Context(), "node", client); err != nil {
			t.Error(err)
		}
	}()
	preface, err := io.ReadAll(server)
	if err != nil {
		t.Fatal(err)
	}
	s := goldentest.NewSamples(t, "v1_plaintext_preface", *update)
	s.Text("first bytes of another protocol than gRPC", "%q", preface)
	s.Text("prefix by which a port recognizes them", "%q", protocolPrefix)
	s.Check()
}
