// Command overlay applies the edits of test/kit/planted/bugs to copies of the product's files. It runs in the module's root:
//
//	go run ./test/kit/planted/overlay bin/planted
//	go test -tags planted -overlay bin/planted/overlay.json -run TestPlantedBugs ./raftgroup
//
// Its test checks, without compiling the product, that every edit still applies and that every bug is planted.
package main
