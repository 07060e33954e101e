package authn

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

func TestOneStalledRunDoesNotDelayAllRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, hash := newPasswords(prometheus.NewCounter(prometheus.CounterOpts{})), []byte("$2a$10$"+strings.Repeat("a", 53))
		p.noteRun(hash, time.Minute)
		began := time.Now()
		p.pretend(hash)
		if took := time.Since(began); took > time.Second {
			t.Errorf("a refusal takes %v, and clients give a login 2 s", took)
		}
	})
}
