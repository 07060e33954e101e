package storage

import "github.com/kiloraft/kiloraft/internal/clusterversion"

type Store struct{}

func (Store) Gate() *clusterversion.Gate { return nil }

// pebble stands for the package. A comment may name FormatNewest.
var pebble struct{ FormatNewest int } // want versions "changes with Pebble"

var Format = pebble.FormatNewest // want versions "changes with Pebble"
