// Package node consists of steps, and so does all that it imports.
package node

import (
	_ "github.com/kiloraft/kiloraft/router"
	_ "github.com/kiloraft/kiloraft/server/plain" // want imports "only lower floors"
	_ "github.com/kiloraft/kiloraft/shard"
)

func run(m map[int]int) {
	go func() {}() // want steps "starts no goroutine"
	for range m {  // want order "random order"
	}
}
