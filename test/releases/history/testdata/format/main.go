// Format prints the format file of a new store.
package main

import (
	"log"
	"os"
	"path/filepath"

	"github.com/kiloraft/kiloraft/storage"
)

func main() {
	e, err := storage.Open(storage.Config{Dir: os.Args[1], Fatal: func(err error) { log.Fatal(err) }})
	if err != nil {
		log.Fatal(err)
	}
	if err := e.Close(); err != nil {
		log.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(os.Args[1], "KILORAFT"))
	if err != nil {
		log.Fatal(err)
	}
	os.Stdout.Write(text)
}
