package main

import (
	"fmt"
	"os"

	"github.com/kiloraft/kiloraft/test/compare/load"
)

func main() {
	var err error
	switch args := os.Args[1:]; {
	case len(args) == 1 && args[0] == "load":
		os.Exit(load.Main(openClient))
	case len(args) >= 7 && args[0] == "node":
		err = runNode(args[1], args[2], args[3], args[4], args[5], args[6], args[7:])
	default:
		err = fmt.Errorf("unknown arguments %q; the command compare runs this one", args)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "compare-etcd:", err)
		os.Exit(1)
	}
}
