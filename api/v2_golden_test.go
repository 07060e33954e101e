package api

import (
	"testing"

	"google.golang.org/grpc/metadata"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestFormatOfClientVersion(t *testing.T) {
	s := goldentest.NewSamples(t, "v2_streams", *update)
	s.Text("metadata with the client's version", "%s", versionKey)
	s.Text("version of a client that sends 300", "%d", ClientVersion(metadata.NewIncomingContext(t.Context(), metadata.Pairs(versionKey, "300"))))
	s.Check()

	sent, _ := metadata.FromOutgoingContext(withVersion(t.Context()))
	if got := ClientVersion(metadata.NewIncomingContext(t.Context(), sent)); got != clusterversion.Newest {
		t.Errorf("this client's metadata %v are read as version %d", sent, got)
	}
}
