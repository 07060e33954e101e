// Command etcd-suites runs test suites for etcd's API against real Kiloraft processes, and prints how many tests passed.
//
//	make etcd-suites
//	make etcd-suites SUITES=etcd3,cacher ARGS='-run TestWatch'
//	make etcd-apps APPS=patroni,kubeadm
//	make backup-drill DRILLS=s3
//	make release-test CHECKS=deb
//
// suites.go lists the suites, and test/etcd/README.md describes them. With -apps the suites are the real programs of apps.go,
// which install.go installs; with -drill too, they are its drills of backup and restore, and with -release the checks of
// release.go. Binaries and logs go to $SUITES_BIN. The
// command runs in its own folder, and needs Linux.
//
// This is a module of its own, so that Kiloraft does not depend on etcd's server. The folder kubernetes is another one,
// because it replaces etcd's server with a stand-in. Both require the main module and use its versions of shared packages,
// which are then compiled only once.
package main
