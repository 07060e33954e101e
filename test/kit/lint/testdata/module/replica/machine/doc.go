// Package machine asks the gate.
package machine

import (
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/storage"
)

var gate *clusterversion.Gate // want versions "never asks the gate"

func apply(e storage.Store) bool {
	gate = e.Gate()         // want versions "never asks the gate"
	return gate.IsActive(2) // want versions "never asks the gate"
}
