package splitkey

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// The middle leaves neither side with less than sizeShareMin, unless one key has more than a
// third.
func TestBySizeFindsTheMiddle(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 3000).Draw(t, "keys")
		shape := rapid.SampledFrom([]string{"even", "grow", "shrink", "spread"}).Draw(t, "shape")
		huge, hugeAt := rapid.IntRange(0, 1<<22).Draw(t, "huge"), rapid.IntRange(0, n-1).Draw(t, "huge at")
		random := NewSampler(rapid.Uint64().Draw(t, "seed"))
		var k BySize
		below := map[string]uint64{}
		var total, largest uint64
		for i := range n {
			size := 100
			switch shape {
			case "grow":
				size = 1 + i*i
			case "shrink":
				size = 1 + (n-i)*(n-i)
			case "spread":
				size = 1 + int(1/(random.randomFloat()+1e-6))
			}
			if i == hugeAt {
				size += huge
			}
			key := fmt.Sprintf("%08d", i)
			below[key] = total
			k.Add([]byte(key), size)
			total += uint64(size)
			largest = max(largest, uint64(size))
			if len(k.marks) > sizeMarksMax {
				t.Fatalf("%d marks", len(k.marks))
			}
		}
		key, about, _ := k.SplitKey()
		at := below[(string(key) + "00000000")[:8]] // the first key that begins with it
		if math.Abs(float64(about)-float64(at)) > sizeShareSlack*float64(total) || k.Bytes != total || k.Keys != uint64(n) {
			t.Fatalf("%d bytes below %s, counted %d; of %d bytes", about, key, at, total)
		}
		if share := float64(min(at, total-at)) / float64(total); share < sizeShareMin && (key != nil || largest <= total/3) {
			t.Fatalf("%.3f at %s", share, key)
		}
		if refusal := k.refusal(); strings.HasSuffix(refusal, "% of the bytes") != (largest > total/3) {
			t.Fatalf("the largest key has %d of %d bytes; %s", largest, total, refusal)
		}
	})
}
