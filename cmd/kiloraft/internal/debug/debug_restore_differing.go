package debug

import (
	"fmt"
	"io"
	"strconv"

	"github.com/kiloraft/kiloraft/admin/recovery"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
)

// differingKey is a recovery.DifferingKey as JSON.
type differingKey struct {
	restoredKey
	Value        []byte `json:"value_base64"`
	CurrentValue []byte `json:"current_value_base64"`
}

func newDifferingKey(k recovery.DifferingKey) differingKey {
	return differingKey{restoredKey(k.NewerKey), k.Value, k.CurrentValue}
}

func writeDiffering(w io.Writer, keys []differingKey) error {
	var rows [][]string
	for _, k := range keys {
		restored := k.outcome()
		if k.Current > k.Revision {
			restored = "no: written since"
		}
		rows = append(rows, []string{k.Key, excerpt(k.Value, k.CurrentValue), excerpt(k.CurrentValue, k.Value), restored})
	}
	const title = "\nThese keys differ. Pass --key to restore the copy's value, or -o json to see the full values."
	if _, err := fmt.Fprintln(w, title); err != nil {
		return err
	}
	return output.WriteTable(w, []string{"KEY", "VALUE IN THE COPY", "IN THE CLUSTER", "RESTORED"}, rows)
}

// excerpt quotes the bytes of a value around its first difference from another.
func excerpt(value, other []byte) string {
	const marginBytes = 16
	common := 0
	for common < min(len(value), len(other)) && value[common] == other[common] {
		common++
	}
	start, end := max(common-marginBytes, 0), min(common+marginBytes, len(value))
	text := strconv.Quote(string(value[start:end]))
	if start > 0 {
		text = "…" + text
	}
	if end < len(value) {
		text += "…"
	}
	return text
}
