package recovery

import (
	"errors"
	"fmt"

	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/storage/format1"
)

// ReplaceAdvice says what to do with the damaged store of a node of `kiloraft start`.
const ReplaceAdvice = "Replace this store: move its directory away, start the node with an empty one and --join, " +
	"and run `kiloraft node decommission ID` with its old ID, which `kiloraft node list` shows. If no other node has " +
	"the data, restore a backup, or see `kiloraft debug accept-loss --help`"

// WithReplaceAdvice adds to the refusal of a damaged store what to do.
func WithReplaceAdvice(err error, advice string) error {
	if errors.Is(err, storage.ErrDamaged) {
		return fmt.Errorf("%w. %s", err, advice)
	}
	return err
}

// explainUnconverted replaces the error of a command that has found a store of f564b88, and does not convert it.
func explainUnconverted(dir string, err error) error {
	if !errors.Is(err, storage.ErrOlder) || !format1.Pending(format1.Config{Dir: dir}) {
		return err
	}
	return fmt.Errorf("%w before it is converted; stop all nodes, run `kiloraft start` on this store and the others "+
		"until it logs \"converted the store\", stop it, and repeat this command. The conversion waits for a quorum. If "+
		"that is lost for good, first run `debug recover` with the binary of Kiloraft 0.1.0 (f564b88)", storage.ErrOlder)
}
