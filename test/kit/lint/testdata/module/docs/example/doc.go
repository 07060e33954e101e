// Package example imports what users may not rely on.
package example

import (
	_ "github.com/kiloraft/kiloraft/client"
	_ "github.com/kiloraft/kiloraft/router" // want imports "only client and server/embedded"
)
