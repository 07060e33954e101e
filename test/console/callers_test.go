package console

import "testing"

// callers shows a caller whose prefix looks like markup, now and in the last hour.
func (s *suite) callers(t *testing.T) {
	b := s.openTab(t, desktop)
	b.open(s.console() + "#/limits")
	for _, route := range []string{"callers", "callers?period=3600&sort=request_bytes"} {
		s.call(t, "kv/range", message{"key": []byte(markup + "\x1b/k")})
		b.visit(route)
		b.awaitText("127.0.0.1", "KV/Range", markup+`\x1b/`)
		b.inspect("callers-hostile")
	}
}
