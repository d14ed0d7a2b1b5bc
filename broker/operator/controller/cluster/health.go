package cluster

import (
	"context"
	"net/http"
	"time"

	"fluxmq.io/operator/plan"
)

// probeTimeout is that of the readiness probe, so a slow node that is ready also counts as in sync.
const probeTimeout = 5 * time.Second

// newProbeClient uses no proxy and follows no redirect. It keeps no connection, because pods reuse addresses.
func newProbeClient() *http.Client {
	return &http.Client{
		Timeout:       probeTimeout,
		Transport:     &http.Transport{DisableKeepAlives: true, MaxResponseHeaderBytes: 16 << 10},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// probe asks the node itself, because a pod's readiness is several seconds late (O2).
func probe(ctx context.Context, web *http.Client, address string) plan.Health {
	switch statusOf(ctx, web, "http://"+address+"/in-sync") {
	case http.StatusOK:
		return plan.InSync
	case http.StatusServiceUnavailable:
		switch statusOf(ctx, web, "http://"+address+"/ready") {
		case http.StatusOK:
			return plan.Behind
		case http.StatusServiceUnavailable:
			return plan.Joining
		}
	}
	return plan.Unknown
}

// statusOf returns 0 if there is no response.
func statusOf(ctx context.Context, web *http.Client, url string) int {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0
	}
	response, err := web.Do(request)
	if err != nil {
		return 0
	}
	defer response.Body.Close()
	return response.StatusCode
}
