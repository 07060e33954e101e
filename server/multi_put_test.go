package server_test

import (
	"fmt"
	"testing"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
)

// The large values form a backlog, in which the small one would overtake them.
func TestMultiPutKeepsTheOrderOfARepeatedKey(t *testing.T) {
	t.Parallel()
	c := clustertest.Start(t, clustertest.Config{Nodes: 1}).Client()
	var pairs []client.KeyValue
	for i := range 1000 {
		pairs = append(pairs, client.KeyValue{Key: fmt.Append(nil, i), Value: make([]byte, 8<<10)})
	}
	revisions, errs := c.MultiPut(t.Context(), append(pairs, client.KeyValue{Key: pairs[999].Key}))
	if errs != nil || revisions[1000] < revisions[999] {
		t.Errorf("revisions %v, errors %v", revisions[999:], errs)
	}
}
