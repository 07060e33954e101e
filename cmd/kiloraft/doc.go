// Command kiloraft runs nodes, talks to them, and measures them.
//
// root.go lists every command. The file of a command is named like the command, or like its
// family: kv.go has `kv get`, kv_scan.go has `kv scan`, node.go has all of `kiloraft node`.
//
// Commands share these files:
//
//   - flags.go: types of flags, environment variables, checks of arguments
//   - arguments.go: values that begin with a dash; booleans, durations, numbers and lists as package input reads them
//   - addresses.go, paths.go: addresses of nodes; files, folders and the store
//   - memory.go: how a node divides the memory of its container
//   - key_range.go: ranges of keys
//   - confirm.go: questions on a terminal
//   - connection.go: which nodes to talk to, and calls to them
//   - output.go: tables, JSON, and formatted numbers
//   - progress.go: what is shown while a command waits
//   - errors.go: the last line of a failed command, and the exit code
//   - help.go: --help
//   - deprecated.go: flags and variables that are kept for scripts of earlier releases
//
// Scripts depend on commands, flags, exit codes and the fields of JSON documents. They are
// added to, and not changed. With -o json a command writes exactly one document to standard
// output. Progress and errors go to standard error.
package main
