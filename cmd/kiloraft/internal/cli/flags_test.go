package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/shard"
)

// FuzzFlags checks that a flag either refuses a text, or reads it as a value whose own text is
// read as the same value.
func FuzzFlags(f *testing.F) {
	for _, text := range []string{"", "1", "512MiB", "1.5GiB", "-1", "1e30", "nan", "90d", "12h", "0d", "65536d", "9223372036854775807", "127.0.0.1:7400", "[::1]:1", ":1", "a b", "zone=a,rack=b", `\x00`} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var size, sizeAgain BytesFlag
		if err := size.Set(text); err == nil {
			if err := sizeAgain.Set(size.String()); err != nil || size < 0 || sizeAgain != size {
				t.Fatalf("--memory %q is %d, and %q is %d, %v", text, size, size.String(), sizeAgain, err)
			}
		}
		var days, daysAgain DaysFlag
		if err := days.Set(text); err == nil {
			if err := daysAgain.Set(days.String()); err != nil || days <= 0 || daysAgain != days {
				t.Fatalf("--valid-for %q is %v, and %q is %v, %v", text, time.Duration(days), days.String(), time.Duration(daysAgain), err)
			}
		}
		if id, err := ParseID(text, "a node", "node list"); err == nil {
			if again, err := ParseID(output.Decimal(id), "a node", "node list"); err != nil || id == 0 || again != id {
				t.Fatalf("ID %q is %d, and then %d, %v", text, id, again, err)
			}
		}
		if r, err := ParseRevision(text); err == nil {
			if again, err := ParseRevision(output.Decimal(uint64(r))); err != nil || r == 0 || again != r {
				t.Fatalf("revision %q is %d, and then %d, %v", text, r, again, err)
			}
		}
		if key, err := ParseKey(text); err == nil {
			if again, err := ParseKey(shard.FormatUserKey(key)); err != nil || string(again) != string(key) {
				t.Fatalf("key %q is %q, and then %q, %v", text, key, again, err)
			}
		}
		if address, err := new(Context).OwnAddress("--advertise", text, ""); err == nil && strings.HasPrefix(address, ":") {
			t.Fatalf("%q is an address without a host", text)
		}
	})
}

func TestBytesFlag(t *testing.T) {
	for n, want := range map[BytesFlag]string{512 << 20: "512MiB", 1 << 30: "1GiB", 1000: "1000"} {
		if got := n.String(); got != want {
			t.Errorf("%d is written %q, want %q", int64(n), got, want)
		}
	}
}

func TestNameVariablesLeavesOfferedCommandsAlone(t *testing.T) {
	cc := &Context{flagsFromEnv: []string{"endpoints", "timeout"}}
	const text = "timed out (--timeout); run `kiloraft restore --endpoints a:1`"
	if got, want := cc.NameVariables(text), text+" (--timeout comes from KILORAFT_TIMEOUT)"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
