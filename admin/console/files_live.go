//go:build consoledev

package console

import (
	"io/fs"
	"os"
)

// files returns the folder that the developer names. The variable has no prefix KILORAFT_, because a demo keeps these from its nodes.
func files() fs.FS { return os.DirFS(os.Getenv("CONSOLE_DIR")) }
