package location

// S3 lists only forwards, a page at a time. These functions find the end of a long listing, and its folders, without
// the names in between.

import (
	"context"
	"fmt"
	"math/big"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
)

const (
	// PageFiles is how many files S3 lists in one answer.
	PageFiles = 1000
	// probesPerScale is how many listings of one round are spaced evenly, and how many by a constant factor.
	probesPerScale = 8
)

// A Border divides a listing. It returns a negative number for a name before it, a positive one for a name after it,
// and 0 for a name that does not tell. It is safe for concurrent use.
type Border func(name string) int

// A Tail is the last files before a Border, in order. It has at least one if there is any, and at most a page.
type Tail struct {
	Files []File
	Whole bool // it is known that no file precedes them
}

// A Skipper implements Folders and Tail by ListAfter.
type Skipper struct {
	Location  Location
	PageFiles int
}

// Folders takes at most about a page for each folder.
func (s Skipper) Folders(ctx context.Context) (folders []string, err error) {
	for after, more := "", true; more; {
		more = false
		listed := 0
		for file, err := range s.Location.ListAfter(ctx, "", after) {
			if err != nil {
				return nil, err
			}
			folder, _, isInside := strings.Cut(file.Name, "/")
			if isInside && (len(folders) == 0 || folders[len(folders)-1] != folder) {
				folders = append(folders, folder)
			}
			listed++
			if isInside && listed >= s.PageFiles {
				after, more = folder+"0", true // "0" follows "/"
				break
			}
		}
	}
	return folders, nil
}

// Tail takes the numbers in a name for the digits of one large number, and searches for the border in rounds. Each
// round lists a page from several numbers at once. Millions of files take about six rounds.
func (s Skipper) Tail(ctx context.Context, prefix string, border Border) (Tail, error) {
	last, err := s.readPage(ctx, prefix, "", border)
	if err != nil || len(last) < s.PageFiles {
		return Tail{Files: last, Whole: true}, err
	}
	var limit *big.Int // no name from this number on is before the border; nil if none is known
	for {
		name := last[len(last)-1].Name
		numbers := spread(numberOf(last[0].Name[len(prefix):]), numberOf(name[len(prefix):]), limit, name[len(prefix):])
		pages := make([][]File, 1+len(numbers))
		group, groupCtx := errgroup.WithContext(ctx)
		for i := range pages {
			after := name
			if i > 0 {
				after = prefix + withNumber(name[len(prefix):], numbers[i-1])
			}
			group.Go(func() (err error) {
				pages[i], err = s.readPage(groupCtx, prefix, after, border)
				return err
			})
		}
		if err := group.Wait(); err != nil {
			return Tail{}, err
		}
		i := len(pages) - 1
		for i > 0 && len(pages[i]) == 0 {
			i--
		}
		switch {
		case len(pages[i]) == 0:
			return Tail{Files: last}, nil
		case len(pages[i]) < s.PageFiles:
			return Tail{Files: pages[i]}, nil
		case i < len(numbers):
			limit = numbers[i]
		}
		last = pages[i]
	}
}

// readPage returns the files after a name that precede the border, up to a page.
func (s Skipper) readPage(ctx context.Context, prefix, after string, border Border) (files []File, err error) {
	for file, err := range s.Location.ListAfter(ctx, prefix, after) {
		if err != nil {
			return nil, err
		}
		side := border(file.Name)
		if side < 0 {
			files = append(files, file)
		}
		if side > 0 || len(files) == s.PageFiles {
			break
		}
	}
	return files, nil
}

// spread returns ascending numbers between the end of a page and a limit, at least the page's width apart. Even spaces
// narrow a known range. Growing ones find the scale of an unknown one.
func spread(first, last, limit *big.Int, name string) []*big.Int {
	if limit == nil || limit.Cmp(last) <= 0 {
		limit = numberOf(digit.ReplaceAllString(name, "9"))
	}
	width, distance := new(big.Int).Sub(last, first), new(big.Int).Sub(limit, last)
	if width.Sign() <= 0 {
		return nil
	}
	doublings := max(distance.BitLen()-width.BitLen(), 0)
	var offsets []*big.Int
	for i := 1; i <= probesPerScale; i++ {
		even := new(big.Int).Mul(distance, big.NewInt(int64(i)))
		even.Div(even, big.NewInt(probesPerScale+1))
		offsets = append(offsets, even, new(big.Int).Lsh(width, uint(doublings*i/(probesPerScale+1))))
	}
	slices.SortFunc(offsets, (*big.Int).Cmp)
	var numbers []*big.Int
	for _, offset := range offsets {
		previous := last
		if len(numbers) > 0 {
			previous = numbers[len(numbers)-1]
		}
		n := new(big.Int).Add(last, offset)
		if n.Cmp(limit) < 0 && new(big.Int).Sub(n, previous).Cmp(width) >= 0 {
			numbers = append(numbers, n)
		}
	}
	return numbers
}

var (
	leadingNumbers = regexp.MustCompile(`^(\d+-)*`)
	digit          = regexp.MustCompile(`\d`)
)

// numberOf returns 1203 for the name 12-03-af.
func numberOf(name string) *big.Int {
	n, _ := new(big.Int).SetString("0"+strings.ReplaceAll(leadingNumbers.FindString(name), "-", ""), 10)
	return n
}

// withNumber returns 45-06- for the name 12-03-af and the number 4506.
func withNumber(name string, n *big.Int) string {
	form := leadingNumbers.FindString(name)
	digits := fmt.Sprintf("%0*d", len(form)-strings.Count(form, "-"), n)
	return digit.ReplaceAllStringFunc(form, func(string) (next string) {
		next, digits = digits[:1], digits[1:]
		return next
	})
}
