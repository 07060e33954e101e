package authn

// etcd's client logs in once for each stream, and bcrypt takes 60 ms. So a node remembers a keyed hash of each password that it has
// verified. That also tells it that any other password is wrong. Such a login, and that of an unknown user, sleeps for the time of
// bcrypt: it costs no CPU, and its duration does not tell which users exist.

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// passwordBytesMax is what bcrypt reads of a password.
	passwordBytesMax = 72
	// verifiedMax is more than the users with a password that a policy can have.
	verifiedMax = 1 << 14
	// durationMax bounds passwords.duration. Runs are rare, so after one that has met a stall all refusals would come
	// later than the 2 s that clients give a login.
	durationMax = 500 * time.Millisecond
)

var errPasswordTooLong = status.Errorf(codes.InvalidArgument, "kiloraft: a password has at most %d bytes, because bcrypt reads no more", passwordBytesMax)

// verdict is what is known about a password.
type verdict uint8

const (
	unknown verdict = iota
	right
	wrong
)

// passwords runs bcrypt on a quarter of the cores. It is safe for concurrent use.
type passwords struct {
	running  chan struct{} // has an element for each run of bcrypt
	runs     prometheus.Counter
	duration atomic.Int64 // of the last run, scaled to the default cost
	key      []byte       // of digest

	mu       sync.Mutex
	verified map[string][]byte // the digest of the right password, by bcrypt's hash
}

func newPasswords(runs prometheus.Counter) *passwords {
	p := &passwords{running: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/4)), runs: runs, key: []byte(rand.Text()), verified: map[string][]byte{}}
	p.duration.Store(int64(60 * time.Millisecond))
	return p
}

func (p *passwords) cores() int { return cap(p.running) }

// digest is equal for the passwords that bcrypt takes for equal because of their length.
func (p *passwords) digest(hash []byte, password string) []byte {
	mac := hmac.New(sha256.New, p.key)
	mac.Write(hash)
	mac.Write([]byte(password[:min(len(password), passwordBytesMax)]))
	return mac.Sum(nil)
}

// lookUp returns what is known without bcrypt.
func (p *passwords) lookUp(hash []byte, password string) verdict {
	digest := p.digest(hash, password)
	p.mu.Lock()
	known := p.verified[string(hash)]
	p.mu.Unlock()
	switch {
	case len(hash) == 0 || password == "":
		return wrong
	case known == nil:
		return unknown
	case hmac.Equal(known, digest):
		return right
	}
	return wrong
}

func (p *passwords) remember(hash []byte, password string) {
	digest := p.digest(hash, password)
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.verified) >= verifiedMax { // some are of replaced passwords; forget any one
		for other := range p.verified {
			delete(p.verified, other)
			break
		}
	}
	p.verified[string(hash)] = digest
}

// withCore calls f when a core is free. It returns false if ctx ends first.
func (p *passwords) withCore(ctx context.Context, f func()) bool {
	select {
	case p.running <- struct{}{}:
		defer func() { <-p.running }()
		f()
		return true
	case <-ctx.Done():
		return false
	}
}

// compare returns the verdict of bcrypt, or unknown if ctx ends before a core is free.
func (p *passwords) compare(ctx context.Context, hash []byte, password string) (outcome verdict) {
	p.withCore(ctx, func() {
		if outcome = p.lookUp(hash, password); outcome != unknown { // by a login that was ahead in the queue
			return
		}
		began := time.Now()
		err := bcrypt.CompareHashAndPassword(hash, []byte(password))
		p.noteRun(hash, time.Since(began))
		if outcome = wrong; err == nil {
			outcome = right
			p.remember(hash, password)
		}
	})
	return outcome
}

func (p *passwords) noteRun(hash []byte, took time.Duration) {
	p.runs.Inc()
	if cost, _ := bcrypt.Cost(hash); cost >= bcrypt.DefaultCost {
		p.duration.Store(int64(min(took/workOf(hash), durationMax)))
	}
}

// pretend takes the time of compare.
func (p *passwords) pretend(hash []byte) { time.Sleep(time.Duration(p.duration.Load()) * workOf(hash)) }

// workOf returns how many times the work of the default cost a hash needs, at least 1.
func workOf(hash []byte) time.Duration {
	cost, _ := bcrypt.Cost(hash) // 0 without a hash
	return 1 << max(cost-bcrypt.DefaultCost, 0)
}

// HashPassword returns the hash to store for a password. It waits for a core. Its errors are statuses.
func (a *Authenticator) HashPassword(ctx context.Context, password string) (hash []byte, err error) {
	if len(password) > passwordBytesMax {
		return nil, errPasswordTooLong
	}
	p := a.passwords
	ran := p.withCore(ctx, func() {
		began := time.Now()
		hash, err = bcrypt.GenerateFromPassword([]byte(password), bcrypt.DefaultCost)
		p.noteRun(hash, time.Since(began))
	})
	if !ran {
		return nil, status.FromContextError(ctx.Err()).Err()
	} else if err != nil {
		return nil, status.Errorf(codes.Internal, "kiloraft: the password was not hashed: %v", err)
	}
	p.remember(hash, password)
	return hash, nil
}
