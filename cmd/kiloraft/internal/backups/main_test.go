package backups

import (
	"testing"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
)

func TestMain(m *testing.M) { clitest.Main(m, Commands) }
