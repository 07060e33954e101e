package proxy

import (
	"io"
	"slices"
	"testing"
	"time"
)

func TestCloseDoesNotWaitForDelayedData(t *testing.T) {
	l := dial(t)
	l.proxy.Delay([]Link{{1, 2}}, time.Minute)
	send(t, l.downstream, "late")
	expectNothing(t, l.upstream)
	began := time.Now()
	l.proxy.Close()
	if took := time.Since(began); took > 30*time.Second {
		t.Errorf("it took %v", took)
	}
}

// BenchmarkRoundTrip reports how long a round trip takes that should take 2 ms. Another connection has traffic too,
// because a timer is most likely to be late if the process wakes up for something else meanwhile.
func BenchmarkRoundTrip(b *testing.B) {
	const roundTrip = 2 * time.Millisecond
	measured, other := dial(b), dial(b)
	for _, c := range []*connection{measured, other} {
		c.proxy.Delay(Between([]int{1}, []int{2}), roundTrip/2)
		go func() { _, _ = io.Copy(c.upstream, c.upstream) }()
	}
	echo := func(c *connection) error {
		buffer := make([]byte, 1)
		if _, err := c.downstream.Write(buffer); err != nil {
			return err
		}
		_, err := c.downstream.Read(buffer)
		return err
	}
	other.proxy.Delay([]Link{{1, 2}}, roundTrip/7)
	go func() {
		for echo(other) == nil {
		}
	}()
	var millis []float64
	for b.Loop() {
		sent := time.Now()
		if err := echo(measured); err != nil {
			b.Fatal(err)
		}
		millis = append(millis, time.Since(sent).Seconds()*1e3)
	}
	slices.Sort(millis)
	b.ReportMetric(millis[len(millis)/2], "median-ms")
	b.ReportMetric(millis[len(millis)*9/10], "p90-ms")
}
