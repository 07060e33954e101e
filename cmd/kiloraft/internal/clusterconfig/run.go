package clusterconfig

import (
	"context"
	"encoding/base64"
	"fmt"
	"runtime"
	"sync"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/crypto/bcrypt"
	"golang.org/x/sync/errgroup"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

// callsAtOnce lets a node commit many changes together, and wait for an unreachable node once for all of them.
const callsAtOnce = 64

// Call sends one request to a cluster. It is called concurrently.
type Call func(ctx context.Context, request any) error

// Check sends the dry runs of the requests that a cluster may refuse because of its nodes or its running operations.
func (p *Plan) Check(ctx context.Context, call Call) error {
	for _, stage := range p.stages {
		for _, s := range stage {
			var dryRun any
			switch q := s.request.(type) {
			case *pb.SetPinRequest:
				dryRun = &pb.SetPinRequest{Pin: q.Pin, DryRun: true}
			case *pb.SplitShardRequest:
				dryRun = &pb.SplitShardRequest{Keys: q.Keys, DryRun: true}
			default:
				continue
			}
			if s.noRoom {
				continue
			}
			if err := call(ctx, dryRun); err != nil {
				return s.failure(err)
			}
		}
	}
	return nil
}

func (s *step) failure(err error) error {
	switch {
	case s.line != 0:
		return fmt.Errorf("line %d: %w", s.line, err)
	case len(s.changes) > 1:
		return fmt.Errorf("%v, and %d more: %w", s.changes[0], len(s.changes)-1, err)
	}
	return fmt.Errorf("%v: %w", s.changes[0], err)
}

// Run sends the requests, stage by stage. After an error it sends no more, and waits for those that are under way. It
// returns the number of changes that are known to be made, and passes that to progress on the way. A plan runs once.
func (p *Plan) Run(ctx context.Context, call Call, progress func(done int)) (done int, err error) {
	hashing, stop := context.WithCancel(ctx)
	hashes, wait := p.startHashing(hashing)
	defer wait()
	defer stop()
	var mu sync.Mutex
	for _, stage := range p.stages {
		group, failed := errgroup.WithContext(ctx)
		group.SetLimit(callsAtOnce)
		for _, s := range stage {
			group.Go(func() error {
				if q, ok := s.request.(*etcdpb.AuthUserAddRequest); ok && s.password != "" {
					select {
					case q.HashedPassword = <-hashes[q.Name]:
					case <-failed.Done():
					}
				}
				if failed.Err() != nil {
					return context.Cause(failed)
				}
				if err := call(ctx, s.request); err != nil {
					return s.failure(err)
				}
				mu.Lock()
				defer mu.Unlock()
				done += len(s.counted())
				progress(done)
				return nil
			})
		}
		if err := group.Wait(); err != nil {
			return done, err
		}
	}
	return done, nil
}

// startHashing hashes the passwords of all new users, and sends each hash to the channel for its user's name.
//
// A hash takes a core for 60 ms. A node would spend only a quarter of its cores on that, and its logins would wait
// meanwhile. Here all cores work, already during the stages before. The cost is the node's, and each hash has its own salt.
func (p *Plan) startHashing(ctx context.Context) (hashes map[string]chan string, wait func()) {
	hashes = map[string]chan string{}
	var jobs []func()
	for _, stage := range p.stages {
		for _, s := range stage {
			if s.password == "" {
				continue
			}
			result := make(chan string, 1)
			hashes[s.request.(*etcdpb.AuthUserAddRequest).Name] = result
			jobs = append(jobs, func() {
				hash, err := bcrypt.GenerateFromPassword([]byte(s.password), p.hashCost)
				if err != nil {
					panic(err) // NewPlan has checked the length
				}
				result <- base64.StdEncoding.EncodeToString(hash)
			})
		}
	}
	var workers sync.WaitGroup
	for first, n := 0, runtime.GOMAXPROCS(0); first < min(n, len(jobs)); first++ {
		workers.Go(func() {
			for i := first; i < len(jobs) && ctx.Err() == nil; i += n {
				jobs[i]()
			}
		})
	}
	return hashes, workers.Wait
}
