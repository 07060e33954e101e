//go:build releases

package stores

import (
	"path/filepath"
	"testing"

	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

// today is the path of the binary under test.
var today string

func TestMain(m *testing.M) {
	releasetest.Main(m, func(dir string) { today = filepath.Join(dir, "kiloraft") })
}
