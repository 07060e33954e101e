// Package envtest runs controller-runtime's test environment. TEST_ASSET_ETCD and TEST_ASSET_KUBE_APISERVER name its
// programs.
package envtest

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	clientcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
)

func TestEnvtest(t *testing.T) {
	check := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	environment := &envtest.Environment{}
	environment.ControlPlane.GetAPIServer().Configure().Set("advertise-address", "192.0.2.1") // there is no route
	config, err := environment.Start()
	check(err)
	defer func() { check(environment.Stop()) }()
	client, err := clientcorev1.NewForConfig(config)
	check(err)
	maps := client.ConfigMaps("default")
	watch, err := maps.Watch(t.Context(), metav1.ListOptions{})
	check(err)
	defer watch.Stop()
	_, err = maps.Create(t.Context(), &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "a"}},
		metav1.CreateOptions{})
	check(err)
	if event := <-watch.ResultChan(); event.Type != "ADDED" {
		t.Errorf("the watch delivers %+v", event)
	}
}
