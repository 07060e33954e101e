// Package server may use the real world, but not packages of its own layer.
package server

import (
	"os"

	_ "github.com/kiloraft/kiloraft/internal/env/prod"
	_ "github.com/kiloraft/kiloraft/test/sim" // want imports "only earlier layers"
)

func run(m map[int]int) {
	for range m {
		_ = os.Args
	}
}
