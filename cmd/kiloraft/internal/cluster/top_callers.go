package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/api/describe"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// callerRecord is a kiloraftpb.CallerRow as JSON.
type callerRecord struct {
	Node           uint64  `json:"node"`
	Host           string  `json:"host"`
	User           string  `json:"user"`
	Certificate    string  `json:"certificate"`
	Method         string  `json:"method"`
	Prefix         string  `json:"prefix"`
	Calls          uint64  `json:"calls"`
	Errors         uint64  `json:"errors"`
	FailedCompares uint64  `json:"failed_compares"`
	Seconds        float64 `json:"seconds"`
	MaxSeconds     float64 `json:"max_seconds"`
	RequestBytes   uint64  `json:"request_bytes"`
	ResponseBytes  uint64  `json:"response_bytes"`
	Watches        uint64  `json:"watches"`
	UnreadSeconds  float64 `json:"unread_seconds"`
}

func newCallerRecord(r *kiloraftpb.CallerRow) callerRecord {
	return callerRecord{
		Node: r.Node, Host: r.Host, User: r.User, Certificate: r.Certificate, Method: r.Method, Prefix: r.Prefix,
		Calls: r.Calls, Errors: r.Errors, FailedCompares: r.FailedCompares,
		Seconds: r.Seconds, MaxSeconds: r.MaxSeconds, RequestBytes: r.RequestBytes, ResponseBytes: r.ResponseBytes,
		Watches: r.Watches, UnreadSeconds: r.UnreadSeconds,
	}
}

// callerWeights has the values of --sort for --callers.
var callerWeights = map[string]func(*callerRecord) float64{
	"seconds":         func(r *callerRecord) float64 { return r.Seconds },
	"max_seconds":     func(r *callerRecord) float64 { return r.MaxSeconds },
	"calls":           func(r *callerRecord) float64 { return float64(r.Calls) },
	"errors":          func(r *callerRecord) float64 { return float64(r.Errors) },
	"failed_compares": func(r *callerRecord) float64 { return float64(r.FailedCompares) },
	"bytes":           func(r *callerRecord) float64 { return float64(r.RequestBytes + r.ResponseBytes) },
	"request_bytes":   func(r *callerRecord) float64 { return float64(r.RequestBytes) },
	"response_bytes":  func(r *callerRecord) float64 { return float64(r.ResponseBytes) },
	"watches":         func(r *callerRecord) float64 { return float64(r.Watches) },
	"unread_seconds":  func(r *callerRecord) float64 { return r.UnreadSeconds },
}

var callerSortKeys = slices.Sorted(maps.Keys(callerWeights))

// callerSortAliases has the default of --sort, and the headings that differ from their fields.
var callerSortAliases = map[string]string{"load": "seconds", "time": "seconds", "longest": "max_seconds",
	"sent": "request_bytes", "received": "response_bytes", "unread": "unread_seconds", "requests": "calls"}

// busiestCallers reads the few rows that top shows without --callers.
type busiestCallers struct {
	conn   *connection.Conn
	denied bool // to ask again would fill the audit log
}

// read returns no rows after an error, because the rest of top needs fewer rights.
func (b *busiestCallers) read(ctx context.Context) []callerRecord {
	const rows, timeout = 5, 2 * time.Second
	if b.denied {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	answer, err := b.conn.Callers(ctx, &kiloraftpb.CallersRequest{Limit: rows})
	_, b.denied = errors.AsType[*shard.DeniedError](err)
	return slices.DeleteFunc(output.ConvertAll(answer.GetCallers(), newCallerRecord), callerRecord.isOfWatches)
}

// callersRecord is the JSON output of top --callers.
type callersRecord struct {
	WindowSeconds uint32         `json:"window_seconds"`
	MissingNodes  []uint64       `json:"missing_nodes"`
	Callers       []callerRecord `json:"callers"`

	sortKey string
}

func readCallers(ctx context.Context, c *connection.Conn, since time.Duration, sortKey string) (topView, error) {
	answer, err := c.Callers(ctx, &kiloraftpb.CallersRequest{Seconds: uint32(since.Seconds())})
	r := &callersRecord{answer.GetWindowSeconds(), append([]uint64{}, answer.GetMissingNodes()...),
		output.ConvertAll(answer.GetCallers(), newCallerRecord), sortKey}
	weight := callerWeights[sortKey]
	slices.SortStableFunc(r.Callers, func(a, b callerRecord) int {
		return cmp.Or(cmp.Compare(weight(&b), weight(&a)), cmp.Compare(b.UnreadSeconds, a.UnreadSeconds))
	})
	return r, err
}

// write gives watches a table of their own. They take no time, so they would be the last rows of a common one.
func (r *callersRecord) write(w io.Writer, maxLines, width int) error {
	fmt.Fprintf(w, "calls in the last %s", words.Elapsed(float64(r.WindowSeconds)))
	if len(r.MissingNodes) > 0 {
		fmt.Fprintf(w, ", excluding %s (unreachable)", words.IDs("node", r.MissingNodes))
	}
	if len(r.Callers) == 0 {
		fmt.Fprint(w, ": none")
	}
	fmt.Fprintln(w)
	calls := slices.DeleteFunc(slices.Clone(r.Callers), callerRecord.isOfWatches)
	watches := slices.DeleteFunc(slices.Clone(r.Callers), func(c callerRecord) bool { return !c.isOfWatches() })
	rowsOf := divideLines(maxLines, 0, len(calls), len(watches))
	layout := callerLayout{width, r.sortKey}
	return errors.Join(layout.writeCalls(w, calls[:rowsOf[1]]), layout.writeWatches(w, watches[:rowsOf[2]]))
}

func (r callerRecord) isOfWatches() bool { return r.Watches > 0 && r.Seconds == 0 }

// callerLayout fits tables of callers into a terminal, and keeps the figure by which they are sorted.
type callerLayout struct {
	width   int // 0: no limit
	sortKey string
}

func (l callerLayout) writeCalls(w io.Writer, rows []callerRecord) error {
	headings := []string{"CALLS", "TIME", "LONGEST", "SENT", "RECEIVED", "ERRORS", "FAILED COMPARES"}
	return l.write(w, rows, headings, func(r callerRecord) []string {
		return []string{words.Count(r.Calls), secondsText(r.Seconds), secondsText(r.MaxSeconds),
			words.Size(r.RequestBytes), words.Size(r.ResponseBytes), words.Count(r.Errors), words.Count(r.FailedCompares)}
	})
}

func (l callerLayout) writeWatches(w io.Writer, rows []callerRecord) error {
	return l.write(w, rows, []string{"WATCHES", "REQUESTS", "RECEIVED", "UNREAD"}, func(r callerRecord) []string {
		return []string{words.Count(r.Watches), words.Count(r.Calls), words.Size(r.ResponseBytes),
			secondsText(r.UnreadSeconds)}
	})
}

// write writes an empty line and a table, unless there are no rows. To fit the width it shortens long names, then
// drops figures from the right, and then shortens the names further.
func (l callerLayout) write(w io.Writer, rows []callerRecord, headings []string,
	figures func(callerRecord) []string) error {
	const nameWidthMax, nameWidthReadable, nameWidthMin = 68, 22, 8
	if len(rows) == 0 {
		return nil
	}
	names := []string{"NODE", "CALLER", "METHOD", "PREFIX"}
	table := [][]string{slices.Concat(names, headings)}
	for _, r := range rows {
		table = append(table, append(r.names(nameWidthMax), figures(r)...))
	}
	tooWide := func() bool { return l.width > 0 && output.TableWidth(table) > l.width }
	shorten := func(widest, narrowest int) {
		for width := widest; width >= narrowest && tooWide(); width-- {
			for i, r := range rows {
				copy(table[i+1], r.names(width))
			}
		}
	}
	shorten(nameWidthMax, nameWidthReadable)
	for column := len(table[0]) - 1; column >= len(names) && len(table[0]) > len(names)+1 && tooWide(); column-- {
		if !l.sortsBy(table[0][column]) {
			for i := range table {
				table[i] = slices.Delete(table[i], column, column+1)
			}
		}
	}
	shorten(nameWidthReadable, nameWidthMin)
	fmt.Fprintln(w)
	return output.WriteTable(w, table[0], table[1:])
}

func (l callerLayout) sortsBy(heading string) bool {
	key := strings.ReplaceAll(strings.ToLower(heading), " ", "_")
	key = cmp.Or(callerSortAliases[key], key)
	return key == l.sortKey || (l.sortKey == "bytes" && strings.HasSuffix(key, "_bytes"))
}

// names returns the cells before the figures, each within a width. A caller's name is shortened before its address.
func (r callerRecord) names(width int) []string {
	caller := r.Host
	if name := cmp.Or(r.User, r.Certificate); name != "" {
		caller = describe.Truncate(name, min(max(width-len(r.Host)-1, 2), 28)) + "@" + r.Host
	}
	return []string{output.Decimal(r.Node), describe.Truncate(caller, width), describe.Truncate(r.Method, width),
		describe.Truncate(cmp.Or(r.Prefix, "–"), min(width, 40))}
}

func secondsText(seconds float64) string {
	switch {
	case seconds == 0:
		return "–"
	case seconds < 1:
		return rateText(seconds*1000) + " ms"
	}
	return rateText(seconds) + " s"
}
