package syntax

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/internal/input"
)

// PasswordBytesMax is what bcrypt takes.
const PasswordBytesMax = 72

// ParseID returns the ID in text, which is never 0. what and list are for the error: what the
// ID is of, like "a node", and the command that lists such IDs.
func ParseID(text, what, list string) (uint64, error) {
	id, err := input.ParseCount(text)
	if err != nil || id == 0 {
		return 0, fmt.Errorf("%q is not %s ID; run `kiloraft %s` to see the IDs", text, what, list)
	}
	return uint64(id), nil
}

// ParseBound returns a bound of a limit, or 0 for none. parse reads the number.
func ParseBound(text string, parse func(string) (int64, error)) (uint64, error) {
	if slices.Contains([]string{"none", "off", "unlimited"}, strings.ToLower(input.Clean(text))) {
		return 0, nil
	}
	n, err := parse(text)
	return uint64(n), err
}

// SettingName returns the name of the setting that a text stands for.
func SettingName(text string) string { return strings.ToLower(input.Clean(text)) }
