package clienttest

// This file has the names of release f564b88.

import "github.com/kiloraft/kiloraft/router/routertest"

// Cluster is the former name of routertest.Cluster.
//
// Deprecated: use routertest.Cluster.
type Cluster = routertest.Cluster

// Direct is the former name of routertest.Direct.
//
// Deprecated: use routertest.Direct.
type Direct = routertest.Direct

// Env is the former name of routertest.Env.
//
// Deprecated: use routertest.Env.
type Env = routertest.Env

// Network is the former name of routertest.Network.
//
// Deprecated: use routertest.Network.
type Network = routertest.Network

// Shard is the former name of routertest.Shard.
//
// Deprecated: use routertest.Shard.
type Shard = routertest.Shard

// Stream is the former name of routertest.Stream.
//
// Deprecated: use routertest.Stream.
type Stream = routertest.Stream

// NewCluster is the former name of routertest.NewCluster.
//
// Deprecated: use routertest.NewCluster.
func NewCluster(id byte, nodes, count int) *Cluster { return routertest.NewCluster(id, nodes, count) }

// NewEnv is the former name of routertest.NewEnv.
//
// Deprecated: use routertest.NewEnv.
func NewEnv(seed uint64) *Env { return routertest.NewEnv(seed) }

// NewNetwork is the former name of routertest.NewNetwork.
//
// Deprecated: use routertest.NewNetwork.
func NewNetwork(e *Env, clusters ...*Cluster) *Network { return routertest.NewNetwork(e, clusters...) }
