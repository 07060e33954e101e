package kubernetes

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
)

const (
	// MaxObjectBytes is the size of the largest value, below etcd's limit for a request.
	MaxObjectBytes = 1 << 20
	// textBytes is far more than a compressor's window, so that values share only their phrases.
	textBytes = 8 << 20
)

// phrases are what all objects have in common.
var phrases = strings.Fields(`
	{"f:metadata":{"f:ownerReferences":{".":{},"k:{\"uid\":\"
	"f:spec":{"f:holderIdentity":{},"f:leaseDurationSeconds":{},"f:renewTime":{}}
	{".":{},"f:lastProbeTime":{},"f:lastTransitionTime":{},"f:status":{},"f:type":{}}
	"f:terminationMessagePath":{},"f:terminationMessagePolicy":{}
	/var/run/secrets/kubernetes.io/serviceaccount/kube-api-access-
	registry.example.com/platform/service@sha256:
	node.kubernetes.io/not-ready,Exists,NoExecute
	app.kubernetes.io/instance,pod-template-hash=`)

// text returns phrases with random identifiers between them. It is the same in every run.
var text = sync.OnceValue(func() []byte {
	random := rand.New(rand.NewPCG(1, 1))
	b := make([]byte, 0, textBytes+MaxObjectBytes+128)
	for len(b) < textBytes+MaxObjectBytes {
		b = append(b, phrases[random.IntN(len(phrases))]...)
		b = fmt.Appendf(b, "%016x", random.Uint64())
	}
	return b
})

// Content returns size bytes, at most MaxObjectBytes. Snappy compresses 10 KB of them to a third, as it does the JSON of
// exemplar_pod.yaml in k8s.io/apiserver. The same seed gives the same bytes. The caller must not change them.
func Content(seed uint64, size int) []byte {
	start := int(mix(seed) % textBytes)
	return text()[start : start+size : start+size]
}

// mix is the finalizer of SplitMix64.
func mix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
