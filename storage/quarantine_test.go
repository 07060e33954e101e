package storage

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestFormatOfQuarantine(t *testing.T) {
	s := goldentest.NewSamples(t, "v9_quarantine_key", *update)
	s.Bytes("key", quarantineKey())
	s.Check()
}
