// Package kubernetes loads a store as kube-apiserver does, and checks its watches. It is the generator of
// `kiloraft bench kubernetes`. It speaks only etcd's API, so it also measures etcd.
package kubernetes
