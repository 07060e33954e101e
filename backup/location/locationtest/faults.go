package locationtest

import (
	"bytes"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"time"
)

// A Fault is what happens to one request on its way to a server of S3, or to its answer.
type Fault string

// The faults of a Flaky.
const (
	NoFault       Fault = ""
	SlowDown      Fault = "slow-down"      // 503 in place of the server's answer
	BadGateway    Fault = "bad-gateway"    // 502 with a web page
	Reset         Fault = "reset"          // the connection closes before the request arrives
	LostAnswer    Fault = "lost-answer"    // the request has effect, and the connection closes
	CutAnswer     Fault = "cut-answer"     // the connection closes in the middle of the answer
	StalledAnswer Fault = "stalled-answer" // the answer stops in the middle, until the client gives up
	SlowAnswer    Fault = "slow-answer"    // the answer comes in slowPieces pieces, each after slowPause
	FlippedUpload Fault = "flipped-upload" // a bit of the request's body is inverted
)

const (
	slowPieces = 4
	slowPause  = 50 * time.Millisecond
)

// Flaky is a handler that injects faults in front of another. It is safe for concurrent use.
type Flaky struct {
	Server http.Handler
	// Choose returns the fault for a request. Its calls do not overlap.
	Choose func(*http.Request) Fault

	mu       sync.Mutex
	injected map[Fault]int
}

// Injected returns how often a fault was chosen.
func (f *Flaky) Injected(fault Fault) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.injected[fault]
}

func (f *Flaky) choose(r *http.Request) Fault {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.injected == nil {
		f.injected = map[Fault]int{}
	}
	fault := f.Choose(r)
	f.injected[fault]++
	return fault
}

func (f *Flaky) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch fault := f.choose(r); fault {
	case NoFault:
		f.Server.ServeHTTP(w, r)
	case SlowDown:
		WriteError(w, http.StatusServiceUnavailable, "SlowDown")
	case BadGateway:
		w.WriteHeader(http.StatusBadGateway)
		_, _ = io.WriteString(w, "<html>\n<h1>Bad Gateway</h1>\n</html>\n")
	case Reset:
		panic(http.ErrAbortHandler)
	case FlippedUpload:
		body, _ := io.ReadAll(r.Body)
		if len(body) > 0 {
			body[len(body)/2] ^= 1
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		f.Server.ServeHTTP(w, r)
	default:
		answer := httptest.NewRecorder()
		f.Server.ServeHTTP(answer, r)
		spoil(w, r, answer, fault)
	}
}

// spoil sends an answer with a fault.
func spoil(w http.ResponseWriter, r *http.Request, answer *httptest.ResponseRecorder, fault Fault) {
	if fault == LostAnswer {
		panic(http.ErrAbortHandler)
	}
	body := answer.Body.Bytes()
	maps.Copy(w.Header(), answer.Header())
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.WriteHeader(answer.Code)
	send := func(piece []byte) {
		_, _ = w.Write(piece)
		_ = http.NewResponseController(w).Flush()
	}
	if fault == SlowAnswer {
		for i := range slowPieces {
			time.Sleep(slowPause)
			send(body[len(body)*i/slowPieces : len(body)*(i+1)/slowPieces])
		}
		return
	}
	if len(body) > 0 { // or the header would be the whole answer
		send(body[:len(body)/2])
	}
	if fault == StalledAnswer {
		<-r.Context().Done()
	}
	panic(http.ErrAbortHandler)
}
