//go:build !consoledev

package console

import (
	"embed"
	"io/fs"
)

//go:embed web
var embedded embed.FS

// files returns the folder web.
func files() fs.FS {
	web, _ := fs.Sub(embedded, "web") // the name is valid
	return web
}
