package server

// The health checks over HTTP have etcd's paths, parameters and answers, so that probes written for etcd work. They need no
// identity, and show nothing of keys or users.

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/etcdapi"
)

// check is one of etcd's named health checks.
type check struct {
	name string
	run  func(context.Context) error
}

func passes(context.Context) error { return nil }

func (h *health) addRoutes(mux *http.ServeMux) {
	live := []check{{"serializable_read", passes}}
	ready := []check{
		{"data_corruption", h.intact},
		{"serializable_read", func(context.Context) error { return h.serving() }},
		{"linearizable_read", h.inContact},
		{"non_learner", h.caughtUp}, // as of a learner, no majority can count on a node that is behind
	}
	mux.Handle("GET /livez", answerChecks(live...))
	mux.Handle("GET /readyz", answerChecks(ready...))
	mux.Handle("GET /healthz", answerChecks(ready...))
	for path, checks := range map[string][]check{"/livez/": live, "/readyz/": ready} {
		for _, c := range checks {
			mux.Handle("GET "+path+c.name, answerChecks(c))
		}
	}
	serving := check{"serving", func(ctx context.Context) error { return checkServes(ctx, h.node.Load()) }}
	mux.Handle("GET /readyz/serving", answerChecks(append(slices.Clone(ready), serving)...))
	mux.HandleFunc("GET /health", h.answerHealth)
	mux.HandleFunc("GET /version", answerVersion)
}

// answerChecks answers 200, or 503 with the reason. The parameter verbose lists the checks, and exclude skips one.
func answerChecks(checks ...check) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		var list strings.Builder
		var failure error
		for _, c := range checks {
			if slices.Contains(query["exclude"], c.name) {
				continue
			}
			if err := c.run(r.Context()); err != nil {
				failure = cmp.Or(failure, err)
				fmt.Fprintf(&list, "[-]%s failed: %v\n", c.name, err)
			} else {
				fmt.Fprintf(&list, "[+]%s ok\n", c.name)
			}
		}
		if !query.Has("verbose") {
			list.Reset()
		}
		if failure != nil {
			http.Error(w, list.String()+failure.Error(), http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		fmt.Fprintln(w, list.String()+"ok")
	})
}

// answerHealth is /readyz as JSON. With serializable=true it is /livez: that is how etcd's liveness probes ask. The parameter
// exclude names alarms that do not count. As in etcd, NOSPACE fails both forms, and neither /readyz nor /livez.
func (h *health) answerHealth(w http.ResponseWriter, r *http.Request) {
	answer, code := map[string]string{"health": "true", "reason": ""}, http.StatusOK
	ready := h.ready
	if slices.Contains(r.URL.Query()["exclude"], "CORRUPT") {
		ready = h.available
	}
	if r.URL.Query().Get("serializable") != "true" {
		if err := ready(r.Context()); err != nil {
			answer["health"], answer["reason"], code = "false", err.Error(), http.StatusServiceUnavailable
		}
	}
	if !slices.Contains(r.URL.Query()["exclude"], "NOSPACE") && len(h.fullNodes()) > 0 {
		answer["health"], answer["reason"], code = "false", "ALARM NOSPACE", http.StatusServiceUnavailable
	}
	answerJSON(w, code, answer)
}

func answerVersion(w http.ResponseWriter, _ *http.Request) {
	answerJSON(w, http.StatusOK, struct {
		Server  string `json:"etcdserver"`
		Cluster string `json:"etcdcluster"`
		Storage string `json:"storage"`
	}{etcdapi.Version, etcdapi.MinorVersion + ".0", etcdapi.MinorVersion + ".0"})
}

func answerJSON(w http.ResponseWriter, code int, answer any) {
	text, _ := json.Marshal(answer) // strings always encode
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_, _ = w.Write(text) // if it fails, the caller has left
}
