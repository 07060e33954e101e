package backup

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/backup/repository"
)

func TestWorkIsDividedAtShards(t *testing.T) {
	shards := repository.Shards{{Bytes: 10}, {Start: []byte("d"), Bytes: 4}, {Start: []byte("h"), Bytes: 6}, {Start: []byte("p"), Bytes: 1}}
	for done, want := range map[string]string{
		"":        "-d d-p p-",
		"-":       "",
		"-e":      "e-p p-",
		"-d p-":   "d-p",
		"q-r b-c": "-b c-p p-q r-",
	} {
		var ranges []repository.Range
		for span := range strings.FieldsSeq(done) {
			start, end, _ := strings.Cut(span, "-")
			ranges = append(ranges, repository.Range{Span: repository.Span{Start: []byte(start), End: []byte(end)}})
		}
		var got []string
		for _, s := range divide(missingSpans(ranges), shards, 10) {
			got = append(got, fmt.Sprintf("%s-%s", s.Start, s.End))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("after %q: %v, want %s", done, got, want)
		}
	}
}
