package cluster

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"fluxmq.io/operator/plan"
)

func TestProbe(t *testing.T) {
	web := newProbeClient()
	web.Timeout = 0
	for _, c := range []struct {
		inSync, ready int
		want          plan.Health
	}{
		{200, 200, plan.InSync}, {503, 200, plan.Behind}, {503, 503, plan.Joining},
		{404, 200, plan.Unknown}, {503, 500, plan.Unknown}, {302, 200, plan.Unknown},
	} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Location", "/ready")
			w.WriteHeader(map[string]int{"/in-sync": c.inSync, "/ready": c.ready}[r.URL.Path])
		}))
		if got, _ := probe(t.Context(), web, node.Listener.Addr().String()); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
		node.Close()
	}
}
