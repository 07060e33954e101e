// Command kiloraft runs nodes, talks to them, and measures them.
//
// Its commands are in the packages below internal, by audience:
//
//   - keys: kv, txn, watch, lease, import; keyfile has the formats of `kv export`
//   - cluster: status, doctor, top, node, shard, ops, placement, settings, upgrade
//   - users: user, role, auth
//   - config: config; clusterconfig reads the file and plans the changes
//   - backups: backup, restore
//   - process: demo, start, init, cert, version
//   - benchmark: bench
//   - debug: debug
//
// Each lists its commands in commands.go or bench.go, and package commands puts them in order. The file of
// a command is named like the command, or like its family: kv.go has `kv get`, kv_scan.go has `kv scan`.
//
// All of them stand on four packages:
//
//   - cli: the context that a command takes, flags, help, errors and exit codes
//   - connection: calls to the cluster
//   - output: tables, JSON, progress and questions
//   - syntax: the parsers that command lines share with the configuration file
//
// Scripts depend on commands, flags, exit codes and the fields of JSON documents. They are
// added to, and not changed. With -o json a command writes exactly one document to standard
// output. Progress and errors go to standard error.
package main
