package rollcall

import (
	"errors"
	"slices"
	"strings"
)

// Trust says what may rely on a leader's lease, and so on its clock. It is the value of the setting kv.trust_clocks.
type Trust int32

const (
	// Never is also the value of a node that has not read the setting yet.
	Never Trust = iota
	// Always lets leases replace roll calls.
	Always
)

// DefaultTrust is the value of a cluster that has not set one.
const DefaultTrust = Never

var trustNames = []string{Never: "never", Always: "always"}

// TrustValues lists the values for people.
const TrustValues = "never or always"

func (t Trust) String() string { return trustNames[t] }

// ParseTrust returns the value that has a name.
func ParseTrust(name string) (Trust, error) {
	if i := slices.Index(trustNames, strings.ToLower(strings.TrimSpace(name))); i >= 0 {
		return Trust(i), nil
	}
	return Never, errors.New("use " + TrustValues)
}
