// Package apps tests real programs against three nodes, with the commands and settings of docs/etcd/programs.md.
//
//	make etcd-apps
//	make etcd-apps APPS=patroni,kubeadm ARGS=-etcd
//
// The tests read the code blocks of that page by their headings, so a change of the page changes what they do. Each test has a fresh
// cluster. With APPS_CONTROL, the path of etcd, that is a cluster of etcd: a test that fails there, too, is wrong.
//
// `make backup-drill` runs the tests of backup*_test.go, which back up and restore with some of these programs.
//
// `make release-test` runs those of release*_test.go, which install and run the files of `make release`.
//
// `make machine-test` runs those of machine*_test.go, which type the manual's steps into Debian in QEMU,
// and pause a member there.
//
// helm*_test.go test the chart of docs/deploy with the commands of docs/operating/helm.md.
//
// standby_move_test.go types the move from etcd of docs/etcd/standby.md.
//
// The page names fixed ports, and the programs must reach no other host. So the tests run one at a time, and only in a network
// namespace with nothing but a loopback interface. The command in the folder above installs the programs and makes the namespace.
package apps
