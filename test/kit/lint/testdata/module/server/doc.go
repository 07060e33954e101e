// Package server may use the real world, but nothing that is for tests.
package server

import (
	"os"

	_ "github.com/kiloraft/kiloraft/internal/env/prod"
	_ "github.com/kiloraft/kiloraft/server/plain"
	_ "github.com/kiloraft/kiloraft/storage/storagetest" // want imports "is test support"
	_ "github.com/kiloraft/kiloraft/test/sim"            // want imports "only lower floors"
)

func run(m map[int]int) {
	for range m {
		_ = os.Args
	}
}
