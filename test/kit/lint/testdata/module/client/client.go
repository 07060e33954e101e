package client

import (
	_ "github.com/kiloraft/kiloraft/internal/env/prod"
	_ "github.com/kiloraft/kiloraft/placement" // want imports "only lower floors"
	_ "github.com/kiloraft/kiloraft/storage"   // want imports "nothing of storage"
)
