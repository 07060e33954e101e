// Command load is a client of the upgrade tests that checks every answer it gets.
//
//	load -endpoints 127.0.0.1:7400 -name a [-etcd] [-workers 4] [-rate 200]
//
// The tests compile it with today's packages and with those of earlier commits. So it uses only
// what commit 6e50a5b had.
//
// All its keys begin with its name. Each worker has keys of its own, and so knows the answer to each of its
// operations. One watch follows the keys of all workers, and one lease is kept alive from start to end.
//
// The command prints a report, as a line of JSON, for each line on its standard input. It does so when every
// kind of operation has succeeded since that line, so a report proves that the cluster has served them all.
// The line "no leases" gets no report: up to the next line no lease is granted, so that the meta shard is not written.
// At the end of the input it stops, compares the cluster's keys and the watch's events with what was
// acknowledged, and prints a last report.
//
// The first failed operation or wrong answer ends the command with exit code 1. It repeats nothing.
package main
