package restore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
)

// planPins plans the pins for the keys of a backup that are written under some options. It changes nothing.
//
// In the backup's own cluster, a present pin is a later decision about the same keys. So it takes the place of the
// backup's pin of that prefix. A pin that the cluster has lost comes back with the keys.
func (c *Config) planPins(
	ctx context.Context, plan *repository.Plan, foreign bool, o PrefixOptions,
) (bulkload.PinPlan, error) {
	if c.SkipPins || (foreign && plan.Pins.Set == nil) {
		return bulkload.PinPlan{}, nil
	}
	var present *pins.Set
	if !foreign {
		var err error
		if present, err = c.Target.ListPins(ctx); err != nil {
			return bulkload.PinPlan{}, err
		}
	}
	wanted, err := writtenPins(present, plan.Pins.Set, string(o.Prefix), string(o.target()))
	if err != nil {
		return bulkload.PinPlan{}, fmt.Errorf("%w: cannot pin the restored prefix: %v", bulkload.ErrPins, err)
	}
	planned, err := c.Target.PlanPins(ctx, wanted, nil)
	if err != nil {
		return planned, err
	}
	for _, pin := range planned.Set {
		c.Warn(fmt.Sprintf("the restore pins %s to %s", pin.Subject(), pin.Where()))
	}
	return planned, nil
}

// writtenPins returns the pins that apply to the keys with a prefix, for these keys under the prefix target. It pins
// no other keys: of a pin of eu/, the restore of eu/orders/ as old/ makes one of old/. A pin by nodes of eu/orders/
// counts only where it is present, and elsewhere the locality around it does.
func writtenPins(present, saved *pins.Set, prefix, target string) (*pins.Set, error) {
	var written, enclosing []*pins.Pin
	for _, pin := range slices.Concat(present.All(), saved.All()) {
		if rest, found := strings.CutPrefix(pin.Prefix, prefix); found && rest != "" {
			renamed := *pin
			renamed.Prefix = target + rest
			written = append(written, &renamed)
		} else if strings.HasPrefix(prefix, pin.Prefix) {
			enclosing = append(enclosing, pin)
		}
	}
	around, err := pins.NewSet(enclosing...)
	if err != nil {
		return nil, err
	}
	pin := cmp.Or(around.Find(prefix), around.Enclosing(prefix))
	if pin != nil && (prefix != target || !present.Has(pin)) {
		pin = around.Binding(pin)
	}
	if pin != nil {
		renamed := *pin
		renamed.Prefix = target[:min(len(target), pins.PrefixBytesMax)]
		written = append(written, &renamed)
	}
	return pins.NewSet(written...)
}

// planAllPins is planPins for all keys. It also returns the backup's pins that the cluster will not have as they were,
// and warns of each.
func (c *Config) planAllPins(
	ctx context.Context, plan *repository.Plan, foreign bool,
) (planned bulkload.PinPlan, dropped []*pins.Pin, err error) {
	if planned, err = c.planPins(ctx, plan, foreign, PrefixOptions{}); err != nil || plan.Pins.Set == nil {
		return planned, nil, err
	}
	after := planned.After
	if c.SkipPins {
		if after, err = c.Target.ListPins(ctx); err != nil {
			return planned, nil, err
		}
	}
	for _, pin := range plan.Pins.All() {
		if after.Has(pin) {
			continue
		}
		dropped = append(dropped, pin)
		what := "is not restored"
		if bulkload.IsCopy(pin, after.Find(pin.Prefix)) {
			what = "keeps only its locality"
		}
		c.Warn(fmt.Sprintf("warning: the pin of %s %s; to set it, check the nodes and run `%s`",
			pin.Subject(), what, pin.Command()))
	}
	return planned, dropped, nil
}

// setPins returns when the keys of the planned pins can be written.
func (c *Config) setPins(ctx context.Context, planned bulkload.PinPlan) error {
	if c.DryRun || planned.Wanted == nil {
		return nil
	}
	c.Progress(Progress{Phase: phasePinning})
	if err := c.Target.SetPins(ctx, planned); err != nil {
		return err
	}
	return c.Target.AwaitPins(ctx, planned.Wanted)
}
