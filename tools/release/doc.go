// Command release builds what people install. `make release` runs it in the project's folder, after it has built
// Kiloraft for each platform. It needs only Go, and publishes nothing. docs/operating/installing.md lists its files.
//
//	programs.go   etcdctl and etcdutl, and the licences of all that a program links
//	manual.go     man pages and completions, from the binary's own help
//	packages.go   .deb and .rpm, by nFPM, with the scripts of the folder scripts
//	images.go     both images, by go-containerregistry; image_archives.go writes them, and an index of all platforms
//	chart.go      the packaged chart
//	tree.go       files in memory, and their archives
//
// Invariant: the same source, flags and release of Go give the same bytes. So no file has a time, an owner, a mode or a
// name of the machine that built it, and the trusted authorities come from a pinned module.
//
// This is a module of its own, so that Kiloraft does not depend on these libraries.
package main
