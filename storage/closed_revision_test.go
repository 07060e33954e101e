package storage

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestFormatOfClosedRevision(t *testing.T) {
	s := goldentest.NewSamples(t, "v9_closed_revision", *update)
	s.Bytes("key", closedRevisionKey())
	s.Bytes("value", ClosedRevision{Revision: 300, Replicas: 1 << 63}.encode())
	s.Check()
}
