// Package multiraft may import the core that it teaches, and nothing above it.
package multiraft

import (
	_ "github.com/kiloraft/kiloraft/router" // want imports "only client and server/embedded"
	_ "github.com/kiloraft/kiloraft/storage"
)
