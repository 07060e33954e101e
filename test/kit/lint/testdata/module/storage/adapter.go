package storage

import (
	"os"

	_ "github.com/kiloraft/kiloraft/internal/env/prod"
)

// Engine is what others import.
var Engine = os.Args

func wait(m map[int]int) {
	go func() {}()
	for range m {
	}
}
