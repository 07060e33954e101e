package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: overlay FOLDER")
		os.Exit(2)
	}
	if err := writeOverlay(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// writeOverlay writes the edited files to a folder, and overlay.json for the flag -overlay of the go command.
func writeOverlay(folder string) error {
	sources, err := plantAll(os.DirFS("."))
	if err != nil {
		return err
	}
	overlay := struct{ Replace map[string]string }{map[string]string{}}
	for name, source := range sources {
		edited := filepath.Join(folder, name+".txt") // not .go: the folder would hold packages of the module
		if err := os.MkdirAll(filepath.Dir(edited), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(edited, []byte(source), 0o644); err != nil {
			return err
		}
		overlay.Replace[name] = edited
	}
	content, err := json.Marshal(overlay)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(folder, "overlay.json"), content, 0o644)
}
