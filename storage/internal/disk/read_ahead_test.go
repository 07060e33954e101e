package disk

import (
	"math/rand/v2"
	"testing"
)

const modelBlockBytes = 8 << 10

// coldFile counts the disk requests for a file whose blocks stay cached once they were read.
type coldFile struct {
	ahead            readAhead
	cached           []bool
	requests, blocks int
}

func (f *coldFile) fetch(first, end int) {
	before := f.blocks
	for i := first; i < min(end, len(f.cached)); i++ {
		if !f.cached[i] {
			f.cached[i] = true
			f.blocks++
		}
	}
	f.requests += min(f.blocks-before, 1)
}

func (f *coldFile) read(block int) {
	if start, length := f.ahead.note(int64(block)*modelBlockBytes, modelBlockBytes, readAheadMax); length > 0 {
		f.fetch(int(start/modelBlockBytes), int((start+length)/modelBlockBytes))
	}
	f.fetch(block, block+1)
}

// Two scans pass through the file beside gets, and a fifth of the values were overwritten.
func TestScansReadInLargeRequests(t *testing.T) {
	for _, blocks := range []int{1000, 10000} {
		f, random, gets := coldFile{cached: make([]bool, blocks)}, rand.New(rand.NewPCG(1, 0)), 0
		f.ahead.fileBytes = int64(blocks) * modelBlockBytes
		for i := range blocks / 2 {
			if random.IntN(5) > 0 {
				f.read(i)
				f.read(blocks/2 + i)
			}
			if i%50 == 0 {
				f.read(random.IntN(blocks))
				gets++
			}
		}
		if f.requests-gets > blocks/10 {
			t.Errorf("%d requests for %d blocks", f.requests-gets, blocks)
		}
	}
}

func TestGetsReadLittleAhead(t *testing.T) {
	for _, blocks := range []int{32, 128, 512, 5120} {
		const gets = 100000
		ahead := readAhead{fileBytes: int64(blocks) * modelBlockBytes}
		random, extra := rand.New(rand.NewPCG(1, 0)), int64(0)
		for range gets {
			start, length := ahead.note(random.Int64N(int64(blocks))*modelBlockBytes, modelBlockBytes, readAheadMax)
			extra += min(length, int64(blocks)*modelBlockBytes-start)
		}
		if percent := 100 * extra / (gets * modelBlockBytes); percent >= 10 {
			t.Errorf("gets in a file of %d blocks read %d%% more", blocks, percent)
		}
	}
}
