package console

import (
	"bytes"
	"cmp"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"time"
)

// contentTypes has the types of files, by extension. Package mime would ask the machine, and a browser runs no module of a wrong type.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".svg":  "image/svg+xml",
	".png":  "image/png",
	".json": "application/json",
}

// serveFile serves a file of the folder web. It lists no folders.
func serveFile(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		w.Header().Set("Allow", "GET, HEAD")
		http.Error(w, "the console's files take GET, and its data is under "+apiPath, http.StatusMethodNotAllowed)
		return
	}
	name := cmp.Or(strings.TrimPrefix(r.URL.Path, Path), "index.html")
	content, err := fs.ReadFile(files(), name)
	if err != nil {
		http.Error(w, "the console has no such page; it begins at "+Path, http.StatusNotFound)
		return
	}
	w.Header().Set("Content-Type", cmp.Or(contentTypes[path.Ext(name)], "text/plain; charset=utf-8"))
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(content))
}
