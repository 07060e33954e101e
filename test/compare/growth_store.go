package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/test/compare/load"
	"github.com/kiloraft/kiloraft/test/internal/localcluster"
)

// growthStore is a kept store of the part growth, and the node that runs on it.
type growthStore struct {
	*config
	growthResult
	dir   string       // has the store, its log, its results and its profiles
	noted namedFigures // in this run

	// withNode sets these.
	cluster   *cluster
	api       *etcdAPI
	startedAt time.Time
}

// note adds a round of a figure, and drops those of earlier runs.
func (s *growthStore) note(name string, value float64) {
	s.noted.note(s.heading(), name, value)
	for _, f := range s.noted {
		s.Figures[f.Name] = f.Values[s.heading()]
	}
}

// withNode runs a node on the store in dir for the time of use, and then saves the results.
func (s *growthStore) withNode(ctx context.Context, dir string, use func(context.Context) error) error {
	s.cluster = &cluster{Cluster: localcluster.Cluster[*node]{Binary: s.kiloraft, Dir: dir, Detached: true}, size: 1}
	s.api = &etcdAPI{}
	defer func() {
		s.api.close()
		s.cluster.Stop(syscall.SIGTERM)
		s.cluster.Close()
	}()
	err := s.addNode()
	if err == nil {
		err = s.startCold(ctx)
	}
	if err == nil {
		err = errors.Join(use(ctx), s.cluster.exitError(), s.save(s.dir))
	}
	if err != nil {
		return fmt.Errorf("%s: %w", s.heading(), err)
	}
	return nil
}

func (s *growthStore) addNode() error {
	addresses, err := s.cluster.reserveAddresses(2)
	if err != nil {
		return err
	}
	n := &node{binary: s.kiloraft}
	n.Store, n.LogFile = s.cluster.store(0), filepath.Join(s.dir, "node.log")
	n.Address, n.HTTP = addresses[0], addresses[1]
	n.args = append(n.Args(strings.Fields(s.growth.nodeFlags)...), s.cluster.securityFlag())
	if s.System == etcdSystem {
		n.binary, n.HTTP = s.etcd, n.Address
		n.args = []string{"node", n.Store, "0", n.Address, addresses[1], addresses[1], ""}
	}
	if _, err := os.Stat(n.Store); err != nil && s.Filled > 0 {
		return fmt.Errorf("%w; remove %s to fill it again", err, s.dir)
	}
	return errors.Join(os.MkdirAll(n.Store, 0o700), s.cluster.Add(n))
}

// startCold kills the node if it runs, evicts its files from the page cache, starts it, and waits until it is ready.
func (s *growthStore) startCold(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, growthTimeout)
	defer cancel()
	n := s.cluster.Nodes[0]
	s.api.close()
	if n.Running() {
		err = s.cluster.kill(0)
	}
	if err := errors.Join(err, load.EvictFiles(n.Store)); err != nil {
		return err
	}
	s.startedAt = time.Now()
	if err := s.cluster.restart(0); err != nil {
		return err
	}
	if s.System != etcdSystem && s.Filled == 0 {
		// init fails if an interrupted run has done it. The check's reads would count for whatever is measured.
		initErr := s.command(ctx, s.cluster, "init")
		if err := s.command(ctx, s.cluster, "settings", "set", "shard.check_interval", "0s"); err != nil {
			return errors.Join(n.ExitError(), initErr, err)
		}
	}
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	for !answersOK(ctx, web, "http://"+n.HTTP+"/readyz") {
		if !n.Running() || !bench.Sleep(ctx, 5*time.Millisecond) { // pollInterval is as long as a whole start
			return errors.Join(n.ExitError(), ctx.Err())
		}
	}
	api, err := dialEtcdAPI(s.cluster)
	if err == nil {
		s.api = api
	}
	return err
}

// withClone is withNode on a copy of the store, so that the next run finds no garbage of this one. etcd's store is used
// in place: a copy would take all its space again, and it collects nothing by itself.
func (s *growthStore) withClone(ctx context.Context, use func(context.Context) error) error {
	if s.System == etcdSystem {
		return s.withNode(ctx, s.dir, use)
	}
	clone := filepath.Join(s.dir, "clone")
	if err := os.RemoveAll(clone); err != nil {
		return err
	}
	store := filepath.Base(s.cluster.store(0))
	err := fs.WalkDir(os.DirFS(s.dir), store, func(name string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if e.IsDir() {
			return os.MkdirAll(filepath.Join(clone, name), 0o700)
		}
		return cloneFile(filepath.Join(s.dir, name), filepath.Join(clone, name))
	})
	if err == nil {
		err = s.withNode(ctx, clone, use)
	}
	return errors.Join(err, os.RemoveAll(clone))
}

// cloneFile links a file that never changes, and copies any other.
func cloneFile(source, target string) error {
	if kind := filepath.Ext(source); kind == ".sst" || kind == ".blob" {
		return os.Link(source, target)
	}
	in, err := os.Open(source)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.Create(target)
	if err != nil {
		return err
	}
	return errors.Join(errorOf(io.Copy(out, in)), out.Close())
}

func (s *growthStore) activity() (load.Activity, error) {
	return load.ReadActivity(s.cluster.processes()[0])
}

// costOf returns what the node has used during work. name is that of its profiles.
func (s *growthStore) costOf(name string, work func() error) (load.Activity, error) {
	profiled := make(chan error, 1)
	go func() {
		profiled <- s.saveProfile(name+"-cpu", fmt.Sprint("profile?seconds=", math.Ceil(s.growth.profile.Seconds())))
	}()
	before, beforeErr := s.activity()
	err := work()
	after, afterErr := s.activity()
	return after.Since(before), errors.Join(err, beforeErr, afterErr, s.saveProfile(name+"-heap", "heap"), <-profiled)
}

func (s *growthStore) saveProfile(name, route string) error {
	if s.growth.profile == 0 || s.System == etcdSystem {
		return nil
	}
	profile, err := s.cluster.Nodes[0].Get("/debug/pprof/" + route)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(s.dir, name+".pprof"), []byte(profile), 0o644)
}

// layout counts the shards, tables and blob files. etcd has one shard, and neither kind of file.
func (s *growthStore) layout(ctx context.Context) (shards, tables, blobs int) {
	if s.System == etcdSystem {
		return 1, 0, 0
	}
	count := func(pattern string) int {
		names, _ := fs.Glob(os.DirFS(s.cluster.store(0)), pattern) // only a malformed pattern fails
		return len(names)
	}
	return s.readStatus(ctx, s.cluster).Shards, count("*.sst"), count("*.blob")
}
