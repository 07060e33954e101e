package debug

import (
	"errors"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
)

func TestAcceptLossFindsTheStoreAsStartDoes(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := errors.Join(os.Mkdir("n1\r", 0o700), os.WriteFile("n1\r/KILORAFT", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	cc := &cli.Context{Streams: output.Streams{Stderr: io.Discard}}
	if err := acceptLoss(cc, debugAcceptLossCommand(cc), "n1", true); err == nil || !strings.Contains(err.Error(), `"n1\r" has one`) {
		t.Error(err)
	}
}
