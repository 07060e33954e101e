package location_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/backup/location"
	"github.com/kiloraft/kiloraft/backup/location/locationtest"
)

// The numbers in the names stand still, creep and leap.
func TestTailFindsEveryBorder(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	files := locationtest.NewMemory()
	files.PageFiles = 3
	var names []string
	for i, first := 0, 0; i < 120; i++ {
		first += []int{0, 0, 0, 1, 1000, 1 << 40}[random.IntN(3+i/30)]
		names = append(names, fmt.Sprintf("e/%019d-%05d-%x", first, i, random.Uint32()))
		for _, name := range []string{names[i], fmt.Sprint("f", i%3, "/", i)} {
			if err := files.Put(t.Context(), name, nil); err != nil {
				t.Fatal(err)
			}
		}
	}
	for end, border := range append(names, "f") {
		tail, err := files.Tail(t.Context(), "e/", func(name string) int { return 2*strings.Compare(name, border) + 1 })
		got := namesOf(tail.Files)
		if err != nil || len(got) < min(end, 1) || !slices.Equal(got, names[end-len(got):end]) || (tail.Whole && len(got) < end) {
			t.Fatalf("before %s: %+v, %v", border, tail, err)
		}
	}
	if got, err := files.Folders(t.Context()); err != nil || !slices.Equal(got, []string{"e", "f0", "f1", "f2"}) {
		t.Errorf("the folders are %q, %v", got, err)
	}
}

func namesOf(files []location.File) (names []string) {
	for _, file := range files {
		names = append(names, file.Name)
	}
	return names
}
