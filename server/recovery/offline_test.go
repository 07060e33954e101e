package recovery_test

import (
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/server/recovery"
)

var _ recovery.LeaseCopy = (*server.Offline)(nil)
