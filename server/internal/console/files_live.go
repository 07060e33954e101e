//go:build consoledev

package console

import (
	"io/fs"
	"os"
)

// files returns the folder that the developer names. Without a name it has no files.
func files() fs.FS { return os.DirFS(os.Getenv("KILORAFT_CONSOLE_DIR")) }
