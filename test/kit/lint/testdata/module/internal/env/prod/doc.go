// Package prod is the real world. Only an adapter imports it, so it need not consist of steps.
package prod

import (
	_ "os"

	_ "github.com/kiloraft/kiloraft/internal/env"
	_ "github.com/kiloraft/kiloraft/placement" // want imports "only lower floors"
)
