// Package console serves the web console: its files, and the data that its pages show. docs/operating/console.md describes it for
// users.
//
//	calls := gateway.NewFor(console.Routes(), newReservation) // gets the service Cluster
//	mux.Handle(console.Path, console.New(console.Config{Hosts: hosts, Calls: calls, Doctor: doctor, ...}))
//
// # Routes
//
//	GET  /console/…           the files of the folder web, which are inside the binary (files.go); they need no identity
//	POST /console/api/METHOD  a method of the service Cluster or Diagnosis as JSON, through package gateway
//	POST /console/api/WhoAmI  the caller's name and rights, or why it is refused (whoami.go)
//	POST /console/api/Doctor  the findings of package doctor (doctor.go)
//	POST /console/api/List    a page of the tree of keys, by package listing (list.go)
//	POST /console/api/Versions  a page of a key's versions (versions.go)
//	POST /console/api/Outages the spans without a leader, as far as the caller may read them (outages.go)
//
// The pages read keys and log in through etcd's API under /v3/, like any client. So does List. Versions reads the key
// in that way, too, and only then asks the node's client for its history, which etcd's API does not have.
//
// # Invariants
//
// The console changes nothing: these two services only read, and no other service has a route here.
//
// The console has no identity of its own. Each request passes the gate as its caller, with a certificate or with a token in a header.
// There are no cookies. Package httpport refuses the requests of other sites' pages.
//
// Keys, values and names are text. The pages put them into text nodes. Should one forget that, the content security policy forbids
// the browser to make HTML of a string, and to load or send anything elsewhere.
//
// # Cost
//
// A page polls only while its tab is visible. The overview asks every 3 s, and 1 ms later for each shard, because a
// status has all leaders report. A node's viewers share one examination of the doctor, and those who may not read all keys
// another. Package history has the last hour.
//
// The tree of keys reads 50 rows a page, and counts small prefixes exactly. A watch that gets too many changes
// rests for 2 s, and goes on at the newest revision. It covers one readable part of a prefix at a time.
//
// # Files
//
// web/third_party has uPlot 1.6.32 for charts, and jsdiff for the differences between versions. To update one, copy
// the same files from its npm package.
//
// The folder web has plain ES modules and CSS, and no build step. A binary that is built with the tag consoledev serves the folder
// that CONSOLE_DIR names instead, so a reload shows an edit. `make console-test` drives a browser through all pages.
package console
