package restore

// A restore of everything brings the backup's authentication with it. Two restores serve keys without their users:
// that of a prefix, and one that replaces the interrupted load of another point. The checks here keep those from
// handing protected keys to the clients of a cluster without authentication.

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/client"
)

// ErrUnprotected: nothing was changed. Enable authentication in the cluster, or use Config.AllowUnprotected.
var ErrUnprotected = errors.New("keys that were protected by authentication would be served without it")

// wasProtected reports whether authentication was on at a plan's point, or may have been.
func wasProtected(ctx context.Context, plan *repository.Plan, p Point) (bool, error) {
	policy, _, err := plan.PolicyAt(ctx, p.byRevision, repository.NoSide)
	if errors.Is(err, repository.ErrUncertainUsers) {
		return true, nil
	}
	return policy.Enabled, err
}

// checkProtection refuses a foreign cluster that has no authentication and is in use. A scratch cluster, which has no
// other keys, has no other clients to hide the keys from. In the backup's own cluster an administrator has switched
// authentication off for these very keys.
func (p *prefixRestore) checkProtection(ctx context.Context, plan *repository.Plan, foreign bool) error {
	if !foreign || p.AllowUnprotected || p.result.Resumed {
		return nil
	}
	if protected, err := wasProtected(ctx, plan, p.result.Point); err != nil || !protected {
		return err
	}
	if enabled, err := p.hasAuthentication(ctx); err != nil || enabled {
		return err
	}
	if used, err := p.hasOtherKeys(ctx); err != nil || !used {
		return err
	}
	return fmt.Errorf("%w: it was on in the backup, and is off in this cluster, which has other keys; "+
		"run `kiloraft auth enable` first, or restore into an empty cluster", ErrUnprotected)
}

func (p *prefixRestore) hasAuthentication(ctx context.Context) (bool, error) {
	policy, err := p.Target.ReadPolicy(ctx)
	return err == nil && policy.Enabled, err
}

// hasOtherKeys reports whether the cluster has a key outside the prefix that is written.
func (p *prefixRestore) hasOtherKeys(ctx context.Context) (found bool, err error) {
	prefix := p.options.target()
	err = p.Target.Repeat(ctx, func(ctx context.Context) error {
		for _, start := range [][]byte{nil, client.PrefixEnd(prefix)} {
			for kv, err := range p.Target.Client.Scan(ctx, client.ScanOptions{Start: start, Limit: 1, KeysOnly: true}) {
				if err != nil {
					return err
				}
				found = found || !bytes.HasPrefix(kv.Key, prefix)
			}
		}
		return nil
	})
	return found, err
}

// checkLoadedKeys refuses to end the load of a protected point without authentication. Its keys would be served until
// they are deleted, and then as history. Only this repository can tell which of its points were protected.
func (r *replacement) checkLoadedKeys(ctx context.Context) error {
	earlier := r.recorded(r.load.Identity, "")
	if earlier == nil || r.result.AuthEnabled || r.AllowUnprotected {
		return nil
	}
	plan, err := earlier.planAgain(ctx, r.Repository)
	if errors.Is(err, repository.ErrOutsideWindows) || errors.Is(err, repository.ErrNothingRestorable) {
		return nil // the point has expired
	}
	if err != nil {
		return err
	}
	if protected, err := wasProtected(ctx, plan, earlier.Point); err != nil || !protected {
		return err
	}
	return fmt.Errorf("%w: the cluster is partly loaded from %s, which had it on; restore into a new cluster",
		ErrUnprotected, r.load.Description)
}
